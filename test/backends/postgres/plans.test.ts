/* Planning a statement again takes longer than running it. */

import { expect, it } from 'vitest'
import { clientOf, describeWithDatabases, KEY, node, sql } from '../../support/postgres/bus.ts'

/** PostgreSQL plans a statement for each of its first five calls. */
const WARM_UP_CALLS = 40

describeWithDatabases('a session', (databases) => {
  async function start() {
    const url = await databases.create()
    const { bus } = await node(url)
    await bus.close()
    const client = await clientOf(url)
    let lastId = 0
    const sync = () =>
      client.query("select resumable_bus.sync($1, $2, 0, '', null, null, null)", [KEY, bus.epoch])
    async function append(count = 1): Promise<void> {
      const lines = Array(count).fill('{"v":1,"type":"said","data":null}').join('\n')
      await client.query('select resumable_bus.append($1, $2, $3, $4, $5, $6)', [
        KEY,
        bus.epoch,
        `bus.${lastId + 1}`,
        lastId,
        count,
        lines,
      ])
      lastId += count
    }
    return { url, client, sync, append }
  }

  it.each(['sync', 'append'] as const)('plans the statements of %s once', async (name) => {
    const { client, [name]: call } = await start()
    for (let n = 0; n < WARM_UP_CALLS; n++) await call()
    await client.query('set debug_print_plan = on; set client_min_messages = log')
    const plans: unknown[] = []
    client.on('notice', ({ where }) => where && plans.push(where))
    await call()
    expect(plans).toEqual([])
  })

  it('inserts a batch with one statement', async () => {
    const { url, append } = await start()
    await append(5)
    expect(await sql(url, 'select distinct cmin::text from resumable_bus.events')).toHaveLength(1)
  })
})
