import { expect, test } from 'vitest'
import { printedSql } from '../support/manual/printed.ts'
import { describeWithDatabases, node, sql } from '../support/postgres/bus.ts'

describeWithDatabases('the default ring of docs/backends/postgres.md', (databases) => {
  test('keeps an import into a room that no bus has opened', async () => {
    const url = await databases.create()
    await node(url)
    await sql(
      url,
      printedSql('backends/postgres.md', 'update resumable_bus.settings').replace('100', '100000'),
    )
    await sql(url, "select resumable_bus.publish('new', 'paid', '1') from generate_series(1, 10000)")
    const { bus } = await node(url, { key: 'new', ringSize: 100_000 })
    expect([bus.earliestAvailableId, bus.lastEventId]).toEqual([1, 10_000])
  })
})
