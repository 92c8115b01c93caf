/** The workers of docs/guides/handlers.md with their cursor in a table, as printed. */
import * as crypto from 'node:crypto'
import { readFileSync } from 'node:fs'
import * as timers from 'node:timers/promises'
import { expect, test } from 'vitest'
import { handleEvents, waitForHandlers } from '../../src/extensions/router/index.ts'
import * as root from '../../src/index.ts'
import { publish } from '../support/log/shared-bus.ts'
import { importPrinted, printedSql } from '../support/manual/printed.ts'
import { describeWithDatabases, node, poolOf, sql } from '../support/postgres/bus.ts'
import { untilAsync } from '../support/until.ts'
import { testRebuilds } from './worker-rebuild.ts'

const PAGE = 'guides/handlers.md'
const { runWorker } = importPrinted<{
  runWorker(bus: root.BusLike, task: object, signal: AbortSignal): Promise<void>
}>(PAGE, 'worker.ts', { 'resumable-bus': root })
const { ticketTask } = importPrinted<{
  ticketTask(pool: object, print: (order: unknown) => void): Promise<object>
}>(PAGE, 'tickets.ts')

describeWithDatabases('the worker with a cursor table', (databases) => {
  test('resumes without a gap, although its last match has left the ring', async () => {
    const url = await databases.create()
    const { bus } = await node(url, { ringSize: 10 })
    const printed: unknown[] = []

    async function runUntilCurrent(...steps: (() => unknown)[]) {
      const task = await ticketTask(poolOf(url), (order) => printed.push(order))
      const stop = new AbortController()
      const running = runWorker(bus, { ...task, rebuild: () => printed.push('gap') }, stop.signal)
      for (const step of [() => {}, ...steps]) {
        await step()
        const isSaved = async () =>
          (await sql(url, 'select cursor from cursors'))[0]?.cursor === `${bus.epoch}:${bus.lastEventId}`
        await untilAsync(isSaved, 'the cursor to be saved')
      }
      stop.abort()
      await running
    }

    await bus.publish({ type: 'order', data: 'soup' })
    await runUntilCurrent(() => publish(bus, 20))
    await bus.publish({ type: 'order', data: 'pasta' })
    await runUntilCurrent()
    expect(printed).toEqual(['soup', 'pasta'])
  })
})

describeWithDatabases('the shared worker', (databases) => {
  const { runSharedWorker } = importPrinted<{
    runSharedWorker(bus: root.BusLike, task: object, signal: AbortSignal): Promise<void>
  }>(PAGE, 'shared-worker.ts', {
    'resumable-bus': root,
    'node:crypto': crypto,
    'node:timers/promises': timers,
  })
  const { startAtNewest } = importPrinted<{
    startAtNewest(bus: root.BusLike, pool: object, name: string): Promise<void>
  }>(PAGE, 'start-at-newest.ts')
  const never = new AbortController().signal

  async function migrated() {
    const url = await databases.create()
    await sql(url, printedSql(PAGE, 'create table'))
    return url
  }

  testRebuilds(async (bus, task) =>
    runSharedWorker(bus, { pool: poolOf(await migrated()), name: 'test', ...task }, never),
  )

  test('replaces a handler, and repeats only the events of their overlap', async () => {
    const url = await migrated()
    const [{ bus }, pool] = [await node(url), poolOf(url)]
    const charged: number[] = []
    const handle = async ({ id }: root.BusEvent) => void charged.push(id)
    const handler = handleEvents(bus, {}, handle)
    await publish(bus, 3)
    await startAtNewest(bus, pool, 'payments')
    await publish(bus, 1)
    await waitForHandlers([handler], 60_000)
    await handler.close()
    await publish(bus, 2)
    await startAtNewest(bus, pool, 'payments') // as another replica does
    await bus.end()
    await runSharedWorker(bus, { pool, name: 'payments', handle, rebuild: () => charged.push(0) }, never)
    expect(charged).toEqual([1, 2, 3, 4, 4, 5, 6])
  })

  test('repeats nothing after a failed deploy, once its row is deleted', async () => {
    const page = readFileSync(new URL(`../../docs/${PAGE}`, import.meta.url), 'utf8')
    const url = await migrated()
    const [{ bus }, pool] = [await node(url), poolOf(url)]
    const charged: number[] = []
    const handle = async ({ id }: root.BusEvent) => void charged.push(id)
    await startAtNewest(bus, pool, 'payments')
    await publish(bus, 3) // the old handler has these
    await pool.query(/`(delete from cursors.*?)`/.exec(page)?.[1] ?? '')
    await startAtNewest(bus, pool, 'payments')
    await publish(bus, 1)
    await bus.end()
    await runSharedWorker(bus, { pool, name: 'payments', handle, rebuild: () => charged.push(0) }, never)
    expect(charged).toEqual([4])
  })
})
