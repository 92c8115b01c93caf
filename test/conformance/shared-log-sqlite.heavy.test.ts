import { renameSync, symlinkSync } from 'node:fs'
import { describe, onTestFinished } from 'vitest'
import type { LogBusOptions } from '../../src/backends/log/index.ts'
import type { SqliteDatabase } from '../../src/backends/sqlite/index.ts'
import { type Node, openNode } from '../support/log/shared-bus.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { CAN_SHARE, changed, SQLITE_LIBRARY } from '../support/sqlite/database.ts'
import { until } from '../support/until.ts'
import { describeSharedLog } from './shared-log-suite.ts'
import type { Site } from './site.ts'

/** Calls `check` before each statement. */
function guarded(database: SqliteDatabase, check: () => void): SqliteDatabase {
  const after =
    <Values extends unknown[], Result>(call: (...values: Values) => Result) =>
    (...values: Values) => {
      check()
      return call(...values)
    }
  return {
    ...changed(database, (statement) => ({
      run: after(statement.run.bind(statement)),
      all: after(statement.all.bind(statement)),
    })),
    exec: after(database.exec.bind(database)),
  }
}

/** Replaces the contents of a file in one transaction, while others have it open. */
function restore(database: SqliteDatabase, backup: string): void {
  database.exec(`ATTACH '${backup}' AS backup; BEGIN IMMEDIATE`)
  const tables = database.prepare("SELECT name FROM main.sqlite_schema WHERE type = 'table'").all()
  for (const { name } of tables as { name: string }[])
    database.exec(`DELETE FROM main.${name}; INSERT INTO main.${name} SELECT * FROM backup.${name}`)
  database.exec('COMMIT; DETACH backup')
}

/** An outage is a disk on which every statement fails. */
async function start(): Promise<Site> {
  const file = TestFile.forTest()
  await file.open({}, 'creates the tables').close()
  const { database: ofAll } = file.source
  const operator = CAN_SHARE ? file.connect() : (ofAll as SqliteDatabase)
  const nodes: Node[] = []
  let backups = 0
  let isUp = true
  const connect = () =>
    guarded(CAN_SHARE ? file.connect() : operator, () => {
      if (!isUp) throw Object.assign(new Error('disk I/O error'), { code: 'SQLITE_IOERR' })
    })
  const only = CAN_SHARE ? undefined : connect()
  async function node(options?: LogBusOptions): Promise<Node> {
    const opened = await openNode(async (all) => file.open({ ...all, database: only ?? connect() }), options)
    nodes.push(opened)
    return opened
  }
  async function up(): Promise<void> {
    isUp = true
  }
  return {
    holdsExpiredEvents: true,
    node,
    // It cannot open the file for wake-ups, which links to itself meanwhile.
    async nodeWithoutNotifications(options) {
      const [bell, aside] = [`${file.path}-bell`, `${file.path}-aside`]
      renameSync(bell, aside)
      symlinkSync(bell, bell)
      const opened = node(options)
      renameSync(aside, bell)
      return opened
    },
    // Unlike a lost socket, a failed disk shows only in a request.
    async kill() {
      isUp = false
      // Before the buses close, which waits for their publishes.
      onTestFinished(up)
      const open = nodes.filter(({ bus }) => !bus.closed)
      for (const { bus } of open) bus.catchUp().catch(() => {})
      await until(() => open.every(({ changes }) => changes.at(-1) === 'backend_unavailable'), 'the outage')
    },
    up,
    backup() {
      const copy = `${file.path}-backup-${++backups}`
      operator.exec(`VACUUM INTO '${copy}'`)
      return () => restore(operator, copy)
    },
  }
}

describe(`with ${SQLITE_LIBRARY}`, () => describeSharedLog('a file of its own', start))
