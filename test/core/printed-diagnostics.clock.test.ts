/** What a bus without `onDiagnostic` prints. */

import * as v from 'valibot'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createLogBus } from '../../src/backends/log/index.ts'
import { EventBus } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { publish } from '../support/bus/bus.ts'
import { useConsole } from '../support/console.ts'
import { MemoryServer } from '../support/log/memory-log.ts'

const printed = useConsole()

it('prints the error of a filter', () => {
  const bus = new EventBus()
  bus.subscribe({
    filter() {
      throw new Error('broken filter')
    },
  })
  publish(bus, 1)
  expect(printed).toEqual([expect.stringMatching(/an error occurred.*\n {2}Error: broken filter/)])
})

it('prints the type of a rejected event, and the path of its fault', () => {
  const bus = new EventBus({ schemas: { said: v.object({ counts: v.array(v.number()) }) } })
  bus.publish({ type: 'said', data: { counts: [1, 'two' as never] } })
  expect(printed).toEqual([expect.stringContaining('(type "said", at "counts.1")')])
})

it('prints the label of an evicted subscriber', () => {
  const bus = new EventBus()
  bus.subscribe({ maxQueued: 1, label: 'mailer' })
  publish(bus, 2)
  expect(printed).toEqual([expect.stringMatching(/was evicted .*\(subscriber "mailer", /)])
})

it('prints the type of an event that a stream cannot send', async () => {
  const bus = new EventBus()
  const response = sseResponse(bus, new Request('http://localhost/'))
  bus.publish({ type: 'count', data: 1n })
  bus.end()
  await response.text()
  expect(printed).toEqual([expect.stringMatching(/cannot be sent as JSON.*\(type "count"\)/)])
})

it('prints why the backend is unavailable', async () => {
  const server = new MemoryServer()
  const bus = await createLogBus(server.log())
  onTestFinished(() => bus.close({ drain: false }))
  server.kill()
  await vi.advanceTimersByTimeAsync(0)
  expect(printed).toEqual([expect.stringMatching(/backend is unavailable.*the server is down/s)])
})
