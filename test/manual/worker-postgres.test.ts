/** The worker of docs/guides/handlers.md with its cursor in a table, as printed. */

import { expect, test } from 'vitest'
import * as root from '../../src/index.ts'
import { publish } from '../support/log/shared-bus.ts'
import { importPrinted } from '../support/manual/printed.ts'
import { describeWithDatabases, node, poolOf, sql } from '../support/postgres/bus.ts'
import { untilAsync } from '../support/until.ts'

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
