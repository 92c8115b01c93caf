/** The rules of `publishIn` that hold for every ORM. */

import { beforeAll, expect, it } from 'vitest'
import { z } from 'zod'
import type { OrmTransaction } from '../../../src/backends/postgres/index.ts'
import { range } from '../bus/frames.ts'
import { Follower } from '../log/shared-bus.ts'
import { type Databases, heard, node, sql, uniqueName } from './bus.ts'

export const MESSAGES_TABLE = 'create table messages (id serial primary key, text text not null)'

export interface Orm<Transaction> {
  /** The object that starts transactions. */
  readonly db: unknown
  transaction(run: (tx: Transaction) => Promise<void>): Promise<unknown>
  savepoint(tx: Transaction, run: (tx: Transaction) => Promise<void>): Promise<unknown>
  insert(tx: Transaction, text: string): PromiseLike<unknown>
}

const ABORTED = new Error('aborted by the application')

const AWKWARD = [
  `'); drop table messages; -- "$1" $2 ? :1 \\ \\u0000 %s`,
  '\0\ud800\r\n\u2028😀',
  '{"already":"JSON"}',
  '2026-01-01T00:00:00.000Z',
  { prisma__type: 'date', prisma__value: '2026-01-01', $type: 'Raw' },
  [null, 1.5, ''],
]

/** `connect` is called in each test, and closes its connections after it. */
export function itPublishesWith<Transaction extends OrmTransaction>(
  databases: Databases,
  connect: (url: string) => Orm<Transaction>,
): void {
  let url: string
  beforeAll(async () => {
    url = await databases.create()
    await sql(url, MESSAGES_TABLE)
  })

  async function scene(options = {}) {
    await sql(url, 'delete from messages')
    const orm = connect(url)
    const { bus } = await node(url, { key: `${uniqueName()} it's "$2"`, ...options })
    const follower = new Follower(bus)
    const published = async () => {
      await bus.catchUp()
      return heard(follower, bus.lastEventId)
    }
    return {
      orm,
      bus,
      published,
      async say(tx: Transaction, text: string) {
        await orm.insert(tx, text)
        expect(await bus.publishIn(tx, { type: 'said', data: text })).toBe(true)
      },
      async expectCommitted(...texts: string[]) {
        const rows = await sql(url, 'select text from messages order by id')
        expect([rows.map(({ text }) => text), await published()]).toEqual([texts, texts])
      },
    }
  }

  it('delivers an event at the commit, and not before', async () => {
    const { orm, say, expectCommitted } = await scene()
    await orm.transaction(async (tx) => {
      await say(tx, 'one')
      await expectCommitted()
    })
    await expectCommitted('one')
  })

  it('drops the events of a rollback, also one that was not awaited', async () => {
    const { orm, bus, say, expectCommitted } = await scene()
    let unawaited: Promise<unknown> | undefined
    const transaction = orm.transaction(async (tx) => {
      await say(tx, 'awaited')
      unawaited = Promise.allSettled([bus.publishIn(tx, { type: 'said', data: 'not awaited' })])
      throw ABORTED
    })
    await expect(transaction).rejects.toBe(ABORTED)
    await unawaited
    await expectCommitted()
  })

  it('drops only the events of a savepoint that is rolled back', async () => {
    const { orm, say, expectCommitted } = await scene()
    await orm.transaction(async (tx) => {
      await say(tx, 'before')
      await orm.savepoint(tx, async (outer) => {
        await say(outer, 'released')
        const failing = orm.savepoint(outer, async (inner) => {
          await orm.savepoint(inner, (innermost) => say(innermost, 'released, then rolled back'))
          await say(inner, 'rolled back')
          throw ABORTED
        })
        await expect(failing).rejects.toBe(ABORTED)
      })
      await say(tx, 'after')
    })
    await expectCommitted('before', 'released', 'after')
  })

  it('resolves with false if the log has ended', async () => {
    const { orm, bus, published } = await scene()
    await bus.end()
    await orm.transaction(async (tx) => expect(await bus.publishIn(tx, { type: 'said' })).toBe(false))
    expect(await published()).toEqual([])
  })

  it('rejects what the schemas reject, and leaves the transaction usable', async () => {
    const { orm, bus, say, expectCommitted } = await scene({ schemas: { said: z.string() } })
    await orm.transaction(async (tx) => {
      await expect(bus.publishIn(tx, { type: 'said', data: 1 })).rejects.toMatchObject({
        code: 'invalid_event',
        message: expect.stringContaining('"said" at data: Invalid input'),
        issues: [expect.anything()],
      })
      await say(tx, 'valid')
    })
    await expectCommitted('valid')
  })

  it('keeps data that looks like SQL, JSON or a date as it is', async () => {
    const { orm, bus, published } = await scene()
    await orm.transaction(async (tx) => {
      for (const data of AWKWARD) await bus.publishIn(tx, { type: 'said', data })
    })
    expect(await published()).toEqual(AWKWARD)
  })

  it('delivers a burst of 1,000 in order', async () => {
    const { orm, bus, published } = await scene()
    await orm.transaction(async (tx) => {
      for (const data of range(1, 1000)) await bus.publishIn(tx, { type: 'said', data })
    })
    expect(await published()).toEqual(range(1, 1000))
  })

  it('refuses the database object, which would publish outside the transaction', async () => {
    const { orm, bus, say, expectCommitted } = await scene()
    await orm.transaction(async (tx) => {
      await expect(bus.publishIn(orm.db as never, { type: 'said' })).rejects.toMatchObject({
        code: 'invalid_client',
        message: expect.stringContaining('tx, not db'),
      })
      await say(tx, 'inside')
    })
    await expectCommitted('inside')
  })
}
