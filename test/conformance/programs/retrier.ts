/** Publishes the keys that it is sent, retries each until it succeeds, and reports every outcome. */

import { setImmediate as nextTurn } from 'node:timers/promises'
import type { BusEvent, BusLike } from '../../../src/index.ts'

export type Library = 'redis' | 'ioredis' | 'pg' | 'sqlite'

export interface Job {
  readonly keys: readonly string[]
  /** How many keys are published without waiting in between. */
  readonly burst: number
  /** Kills itself in its first burst. SQLite has no connection on which a test could catch these moments. */
  readonly diesWhen?: 'published' | 'stored'
}

export interface Payment {
  readonly key: string
  /** The name of the process. */
  readonly by: string
}

export type Report = 'ready' | 'retry' | 'done' | { key: string; event: BusEvent }

const [library, address, by] = process.argv.slice(2) as [Library, string, string]
const report = (message: Report) => process.send?.(message)

/** Loads only one library, since the tests start many processes. */
async function open(): Promise<BusLike> {
  const options = { key: 'payments', onDiagnostic() {} }
  if (library === 'sqlite') {
    const { createSqliteBus } = await import('../../../src/backends/sqlite/index.ts')
    const { TestDatabase } = await import('../../support/sqlite/database.ts')
    return createSqliteBus({ ...options, ...new TestDatabase(address).source })
  }
  const timeoutMs = 300
  if (library === 'pg') {
    const { createPostgresBus } = await import('../../../src/backends/postgres/index.ts')
    const { Pool } = (await import('pg')).default
    return createPostgresBus({ ...options, timeoutMs, pool: new Pool({ connectionString: address }) })
  }
  const { createRedisBus } = await import('../../../src/backends/redis/index.ts')
  const client =
    library === 'redis'
      ? (await import('redis')).createClient({ url: address })
      : new (await import('ioredis')).Redis(address, { lazyConnect: true })
  return createRedisBus({ ...options, timeoutMs, client })
}

async function retry<T>(attempt: () => T | Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      if ((error as { code?: string }).code !== 'backend_unavailable') throw error
      report('retry')
      await nextTurn()
    }
  }
}

async function run(bus: BusLike, { keys, burst, diesWhen }: Job): Promise<void> {
  const pay = async (key: string) => {
    const event = await retry(() => bus.publish({ type: 'paid', data: { key, by } }, { idempotencyKey: key }))
    if (!event) throw new Error(`${key} was rejected`)
    if (!diesWhen) report({ key, event })
  }
  for (let at = 0; at < keys.length; at += burst) {
    const payments = keys.slice(at, at + burst).map(pay)
    if (diesWhen !== 'published') await Promise.all(payments)
    if (diesWhen) process.kill(process.pid, 'SIGKILL')
  }
  report('done')
}

process.on('disconnect', () => process.exit())
void retry(open).then((bus) => {
  process.on('message', (job) => void run(bus, job as Job))
  report('ready')
})
