import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { connectSse } from '../../../src/client/index.ts'
import { createStore } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { type SseStreamOptions, sseResponse } from '../../../src/server/web/index.ts'
import { runs } from '../../support/runs.ts'
import { until } from '../../support/until.ts'

const URL = 'http://host/'
const FRESH = ['state_resync_required', 'snapshot']

/** Reads up to the end of the replay like an `EventSource`, which knows nothing of views. */
async function visit(bus: EventBus, view: string | undefined, lastEventId?: string) {
  const snapshot = () => ({ data: 0, lastEventId: bus.lastEventId })
  const stream = connectSse(URL, {
    lastEventId,
    fetch: async (url, init) => sseResponse(bus, new Request(url, init), { view, snapshot }),
  })
  const events: string[] = []
  for await (const { event } of stream) {
    if (event === 'replay_complete') break
    events.push(event)
  }
  return { events, cursor: stream.cursor }
}

test('a client gets a fresh snapshot exactly when its view has changed', async () => {
  const views = fc.oneof(
    fc.constantFrom(undefined, '', 'a\n\nid: 1', '\ud800', '\ud801', 'x'.repeat(5000)),
    fc.string({ unit: 'binary' }),
  )
  await fc.assert(
    fc.asyncProperty(views, views, async (first, second) => {
      const bus = new EventBus({ epoch: 'e'.repeat(64) })
      let { cursor } = await visit(bus, first)
      let last = first
      for (const view of [first, second, second, first]) {
        bus.publish({ type: 'tick', data: null })
        // Another view reads the same event first.
        await visit(bus, undefined, '0')
        const seen = await visit(bus, view, cursor)
        expect(seen.events).toEqual(view === last ? ['tick'] : FRESH)
        cursor = seen.cursor
        last = view
      }
      bus.close()
    }),
    runs(30),
  )
})

test('a bare id, a restarted bus and an ended bus do not bypass the view', async () => {
  const bus = new EventBus()
  const { cursor } = await visit(bus, 'red')
  expect((await visit(bus, 'red', '0')).events).toEqual(FRESH)
  expect((await visit(new EventBus(), 'red', cursor)).events).toEqual(FRESH)
  bus.end()
  expect((await visit(bus, 'blue', cursor)).events).toEqual(FRESH)
  expect((await visit(bus, 'red', cursor)).events).toEqual([])
})

test('a store replaces its state when the view changes', async () => {
  const bus = new EventBus()
  const red = new AbortController()
  const store = createStore(URL, {
    initial: '',
    reduce: (state, { data }) => `${state} ${data}`,
    maxRetryMs: 0,
    async fetch(url, init) {
      const options = red.signal.aborted ? { view: 'blue' } : { view: 'red', signal: red.signal }
      return sseResponse(bus, new Request(url, init), {
        ...options,
        snapshot: () => ({ data: options.view, lastEventId: 0 }),
      })
    },
  })
  await store.ready
  red.abort()
  bus.publish({ type: 'add', data: 'row' })
  await until(() => store.getSnapshot().endsWith('row'), 'the event')
  expect(store.getSnapshot()).toBe('blue row')
  store.close()
})

test.each([{ view: 1 }, { snapshot: undefined }, { cursor: 'id' }, { format: String }])(
  'a view that cannot work is refused: %o',
  (bad) => {
    const options = { view: 'red', snapshot: () => ({ data: 0, lastEventId: 0 }), ...bad } as SseStreamOptions
    expect(() => sseResponse(new EventBus(), new Request(URL), options)).toThrow(/^view /)
  },
)
