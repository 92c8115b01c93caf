// Manual: docs/reference/testing.md
import * as fc from 'fast-check'
import { EventBus } from 'resumable-bus'
import { connectBus } from 'resumable-bus/client'
import { assertReplayInvariants, faultPlans, faultyFetch } from 'resumable-bus/testing'
import { sseResponse } from 'resumable-bus/web'

const property = fc.asyncProperty(fc.array(fc.string()), faultPlans(), async (texts, faults) => {
  const bus = new EventBus({ ringSize: 5 })
  const published = texts.map((data) => bus.publish({ type: 'text', data }))
  bus.end()

  const fetch = faultyFetch((request) => sseResponse(bus, request), faults)
  const options = { fetch, lastEventId: 0, maxRetryMs: 1, idleTimeoutMs: 20 }
  const frames = []
  for await (const frame of connectBus('http://localhost/events', options)) frames.push(frame)
  assertReplayInvariants(frames, { published })
})
await fc.assert(property)
