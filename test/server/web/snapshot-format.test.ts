import { expect, onTestFinished, test } from 'vitest'
import { createStore } from '../../../src/extensions/state/index.ts'
import { EventBus, type Frame } from '../../../src/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'
import { formatSseFrame } from '../../../src/wire/sse/index.ts'

test.each([false, true])(
  'a store gets ready behind a `format` that leaves out `replay_complete` (longPolling: %s)',
  async (longPolling) => {
    const bus = new EventBus()
    bus.publish({ type: 'note' })
    const snapshot = () => ({ data: 0, lastEventId: 0 })
    const format = (frame: Frame) =>
      frame.type === 'note' || frame.type === 'snapshot' ? formatSseFrame(frame) : undefined
    const fetch = faultyFetch((request) => sseResponse(bus, request, { snapshot, format }))
    const store = createStore('/', { fetch, longPolling, initial: -1, reduce: (count) => count + 1 })
    onTestFinished(store.close)
    await store.ready
    expect([store.status, store.getSnapshot()]).toEqual(['live', 1])
  },
)
