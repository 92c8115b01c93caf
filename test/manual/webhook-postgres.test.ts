/** The webhook recipe of docs/guides/jobs.md, as printed. */

import type pg from 'pg'
import { expect, test } from 'vitest'
import type { PostgresBus } from '../../src/backends/postgres/index.ts'
import { readHistory } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { importPrinted, printedSql } from '../support/manual/printed.ts'
import { describeWithDatabases, node, poolOf, sql } from '../support/postgres/bus.ts'

const { publishOnce } = importPrinted<{
  publishOnce(pool: pg.Pool, bus: PostgresBus, deliveryId: string, data: unknown): Promise<string>
}>('guides/jobs.md', 'webhook.ts')

describeWithDatabases('the webhook recipe', (databases) => {
  async function createDatabase() {
    const url = await databases.create()
    await sql(url, printedSql('guides/jobs.md', 'create table webhook_deliveries'))
    return url
  }

  async function startProcess(url: string) {
    const { bus } = await node(url)
    const pool = poolOf(url)
    return {
      bus,
      receive: (id: string, data: unknown = id) => publishOnce(pool, bus, id, data),
      published: async () => (await readHistory(bus)).events.map(({ data }) => data),
    }
  }

  test('publishes each delivery once, although its copies race in two processes', async () => {
    const url = await createDatabase()
    const [first, second] = [await startProcess(url), await startProcess(url)]
    const ids = range(1, 9).map((n) => `delivery ${n}`)
    const results = await Promise.all(
      ids.flatMap((id) => [first, second, first].map((one) => one.receive(id))),
    )
    expect(results.filter((result) => result === 'published')).toHaveLength(ids.length)
    expect((await second.published()).sort()).toEqual(ids)
  })

  test('publishes the retry of a delivery that failed', async () => {
    const { receive, published } = await startProcess(await createDatabase())
    await expect(receive('a', 1n)).rejects.toMatchObject({ code: 'invalid_event' })
    expect([await receive('a'), await receive('a')]).toEqual(['published', 'duplicate'])
    expect(await published()).toEqual(['a'])
  })

  test('refuses a delivery without an ID, which would make all later ones duplicates', async () => {
    const { receive } = await startProcess(await createDatabase())
    await expect(receive('')).rejects.toThrow('The delivery ID is missing')
  })

  test('does not acknowledge a delivery that an ended bus drops', async () => {
    const url = await createDatabase()
    const { bus, receive } = await startProcess(url)
    await bus.end()
    await expect(receive('a')).rejects.toThrow('The bus has ended')
    expect(await sql(url, 'select id from webhook_deliveries')).toEqual([])
  })
})
