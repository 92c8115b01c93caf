/** The shutdown recipe of docs/production/deploying.md, as printed. test/hosts runs it with real signals. */

import { createServer } from 'node:http'
import { expect, test, vi } from 'vitest'
import * as routing from '../../src/extensions/router/index.ts'
import { EventBus } from '../../src/index.ts'
import { passWithTurns } from '../support/clock.ts'
import { fakeClock } from '../support/http/surfaces.ts'
import { evaluate, printedWith } from '../support/manual/printed.ts'

test('the bus stays open for a task that a handler starts during the shutdown', async () => {
  fakeClock()
  const bus = new EventBus()
  const recipe = printedWith('production/deploying.md', 'async function shutDown')
  const { running, routers, shutDown } = evaluate<{
    running: Set<unknown>
    routers: unknown[]
    shutDown(): Promise<void>
  }>(`import { bus, server, process } from 'app'\n${recipe}export { running, routers, shutDown }`, {
    app: { bus, server: createServer(), process: { on: vi.fn() } },
    'resumable-bus/router': routing,
  })
  const work = () => new Promise((resolve) => setTimeout(resolve, 1000))
  const handle = () =>
    work().then(() => void running.add(work().then(() => bus.publish({ type: 'finished' }))))
  routers.push(routing.startRouter(bus, { handlers: [{ pattern: 'requested', handle }] }))
  bus.publish({ type: 'requested' })

  const closed = shutDown()
  for (let step = 0; step < 30; step++) await passWithTurns(100)
  await closed
  expect([bus.closed, bus.lastEventId]).toEqual([true, 2])
})
