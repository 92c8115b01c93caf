import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { createStore } from '../../../src/extensions/state/index.ts'
import { fakeBrowser } from '../../support/client/fake-browser.ts'
import { controlText, cursorText, eventText, fakeServer, snapshotText } from '../../support/client/server.ts'
import { openStore, ticks } from '../../support/state/store.ts'

beforeEach(() => {
  vi.useFakeTimers()
})

afterEach(() => {
  vi.useRealTimers()
})

const resyncText = (more: object = { snapshot: true }, epoch = 'e1') =>
  controlText('state_resync_required', { reason: 'ring_evicted', earliestAvailableId: 50, epoch, ...more })

const completeText = controlText('replay_complete', { replayedCount: 0 })

const large = (id: number) => eventText(id).replace(/"data":\d+/, `"data":"${'x'.repeat(200)}"`)

describe('the state', () => {
  test('is the initial one until the snapshot comes, and then follows the events', async () => {
    const { store, send } = openStore()
    expect([store.getSnapshot(), store.status]).toEqual([[], 'connecting'])
    await send('')
    expect(store.status).toBe('connecting')
    await send(snapshotText('e1:2', [1, 2]))
    expect([store.getSnapshot(), store.status]).toEqual([[1, 2], 'live'])
    await send(eventText(3) + eventText(4))
    expect(store.getSnapshot()).toEqual([1, 2, 3, 4])
  })

  test('goes on after its last event after a cut', async () => {
    const { store, send, cut } = openStore()
    await send(snapshotText('e1:2', [1, 2]) + eventText(3))
    expect((await cut()).lastEventId).toBe('e1:3')
    expect(store.status).toBe('reconnecting')
    await send(eventText(3) + eventText(4))
    expect([store.getSnapshot(), store.status]).toEqual([[1, 2, 3, 4], 'reconnecting'])
    await send(completeText)
    expect(store.status).toBe('live')
  })

  test('is replaced by a later snapshot, also by an older one or one of another epoch', async () => {
    const { store, send, cut } = openStore()
    await send(snapshotText('e1:3', [1, 2, 3]) + resyncText() + snapshotText('e1:2', [1, 2]))
    expect(store.getSnapshot()).toEqual([1, 2])
    await send(eventText(3))
    expect(store.getSnapshot()).toEqual([1, 2, 3])
    await send(resyncText({ snapshot: true }, 'e2') + snapshotText('e2:1', [1]) + eventText(2, 'e2'))
    expect(store.getSnapshot()).toEqual([1, 2])
    expect((await cut()).lastEventId).toBe('e2:2')
  })

  test('is asked for again after a cut between the resync and its snapshot', async () => {
    const { store, send, cut } = openStore()
    await send(snapshotText('e1:2', [1, 2]) + resyncText({ snapshot: true }, 'e2'))
    expect([store.getSnapshot(), store.status]).toEqual([[1, 2], 'reconnecting'])
    expect((await cut()).lastEventId).toBe('e1:2')
    await send(resyncText({ snapshot: true }, 'e2') + snapshotText('e2:1', [1]))
    expect(store.getSnapshot()).toEqual([1])
  })

  test('may go on without a snapshot from a server that still has the events', async () => {
    const { store, send, cut } = openStore()
    await send(snapshotText('e1:2', [1, 2]) + resyncText())
    await cut()
    await send(eventText(3))
    expect(store.getSnapshot()).toEqual([1, 2, 3])
  })

  test('can come with the page, together with its cursor', async () => {
    const { store, send, exchanges } = openStore({ initial: [1, 2], lastEventId: 'e1:2' })
    expect(store.getSnapshot()).toEqual([1, 2])
    await send(eventText(3) + completeText)
    expect(exchanges[0]?.lastEventId).toBe('e1:2')
    expect(store.getSnapshot()).toEqual([1, 2, 3])
    await store.ready
  })

  test('comes from a server without ids as well', async () => {
    const { store, send, cut } = openStore()
    const withoutId = (text: string) => text.replace(/^id: .*\n/gm, '')
    await send(withoutId(snapshotText('e1:2', [1, 2]) + eventText(3)))
    expect(store.getSnapshot()).toEqual([1, 2, 3])
    expect((await cut()).lastEventId).toBeUndefined()
  })
})

describe('a store whose events are missing starts over', () => {
  test('after an event that is too large', async () => {
    const { store, send, nextRequest } = openStore({ maxBufferSize: 100 })
    await send(snapshotText('e1:1', [1]) + large(2) + eventText(3))
    expect([store.getSnapshot(), store.status]).toEqual([[1], 'reconnecting'])
    const { exchange, ms } = await nextRequest()
    expect(exchange.lastEventId).toBeUndefined()
    expect(ms).toBeLessThanOrEqual(500)
    await send(snapshotText('e1:3', [1, 2, 3]))
    expect([store.getSnapshot(), store.status]).toEqual([[1, 2, 3], 'live'])
  })

  test('after an epoch that nobody announced', async () => {
    const { store, send, nextRequest } = openStore()
    await send(snapshotText('e1:1', [1]) + eventText(2, 'e2') + eventText(3, 'e2'))
    expect(store.getSnapshot()).toEqual([1])
    expect((await nextRequest()).exchange.lastEventId).toBeUndefined()
  })

  test('at intervals, if the snapshot is always older than the event that is too large', async () => {
    const { send, nextRequest } = openStore({ maxBufferSize: 100 })
    const text = snapshotText('e1:1', [1]) + large(2)
    await send(text)
    await nextRequest()
    for (let times = 0; times < 3; times++) {
      await send(text)
      expect((await nextRequest()).ms).toBeGreaterThanOrEqual(2990)
    }
  })
})

describe('a store ends with an error', () => {
  const reduceAll = (text: string, options = {}) => {
    const scene = openStore(options)
    return scene.send(text).then(() => scene)
  }

  test.each([
    ['a cursor block', cursorText('e1:5')],
    ['an event', eventText(5)],
    ['an event without an id', eventText(5).replace(/^id: .*\n/, '')],
  ])('where the server has no snapshot, and sends %s first', async (_, text) => {
    const { store, exchanges } = await reduceAll(text)
    expect(store.error).toMatchObject({ code: 'no_snapshot', message: expect.stringContaining('snapshot') })
    expect([store.status, store.getSnapshot()]).toEqual(['closed', []])
    await expect(store.ready).rejects.toBe(store.error)
    expect(exchanges[0]?.aborted).toBe(true)
  })

  test('where a server without a snapshot has lost events', async () => {
    const { store, send, nextRequest } = openStore({ lastEventId: 'e1:5' })
    await send(resyncText({}) + eventText(50))
    expect((await nextRequest()).exchange.lastEventId).toBeUndefined()
    await send(cursorText('e1:50'))
    expect([store.error, store.getSnapshot()]).toMatchObject([{ code: 'no_snapshot' }, []])
  })

  test('where the snapshot is larger than maxBufferSize', async () => {
    const { store } = await reduceAll(snapshotText('e1:1', 'x'.repeat(200)), { maxBufferSize: 100 })
    expect([store.status, store.error]).toMatchObject(['closed', { code: 'too_large' }])
  })

  test('where an event is no frame of a bus', async () => {
    const { store } = await reduceAll(`${snapshotText('e1:1', [1])}id: e1:2\nevent: tick\ndata: 2\n\n`)
    expect(store).toMatchObject({ status: 'closed', error: expect.any(TypeError) })
  })

  test.each([
    ['undefined', undefined],
    ['[object Promise]', Promise.resolve([])],
  ])('where the reducer returns %s, and keeps the state from before', async (what, returned) => {
    const reduce = (state: readonly number[], { id }: { id: number }) =>
      id === 3 ? (returned as never) : [...state, id]
    const { store } = await reduceAll(snapshotText('e1:1', [1]) + eventText(2) + eventText(3), { reduce })
    expect(store.getSnapshot()).toEqual([1, 2])
    expect(store.error).toMatchObject({
      code: 'no_state',
      message: expect.stringContaining(`"tick" it returned ${what}`),
    })
  })

  test('where the reducer throws, and keeps the state from before', async () => {
    const boom = new Error('boom')
    const reduce = (state: readonly number[], { id }: { id: number }) => {
      if (id === 3) throw boom
      return [...state, id]
    }
    const text = snapshotText('e1:1', [1]) + eventText(2) + eventText(3) + eventText(4)
    const { store, seen } = await reduceAll(text, { reduce })
    expect([store.error, store.getSnapshot()]).toEqual([boom, [1, 2]])
    expect(seen).toEqual([[[1, 2], 'closed']])
  })

  test.each([
    ['the initial state', [1], eventText(2), { lastEventId: 'e1:1' }],
    ['a snapshot', [], snapshotText('e1:1', [1]) + eventText(2), {}],
  ])('where the reducer writes to %s', async (_, initial, text, options) => {
    const reduce = (state: readonly number[], { id }: { id: number }) => {
      ;(state as number[]).push(id)
      return state
    }
    const { store } = await reduceAll(text, { initial, reduce, ...options })
    expect(store.error).toBeInstanceOf(TypeError)
  })

  test('where the reducer writes to a state of its own that was shown', async () => {
    const reduce = (state: readonly number[], { id }: { id: number }) => {
      if (id === 2) return [...state, id]
      ;(state as number[]).push(id)
      return state
    }
    const { store, send } = await reduceAll(snapshotText('e1:1', [1]) + eventText(2), { reduce })
    expect([store.getSnapshot(), store.status]).toEqual([[1, 2], 'live'])
    await send(eventText(3))
    expect([store.getSnapshot(), store.error]).toEqual([[1, 2], expect.any(TypeError)])
  })

  test('where the server sends the state without its envelope, and no ids', async () => {
    const { store } = await reduceAll('event: snapshot\ndata: {"total":1}\n\n')
    expect(store).toMatchObject({ status: 'closed', error: expect.any(TypeError) })
  })

  test('where the server refuses it', async () => {
    const { store, exchanges } = openStore()
    exchanges[0]?.refuse(401)
    await vi.advanceTimersByTimeAsync(0)
    expect(store).toMatchObject({ status: 'closed', error: { status: 401 } })
  })

  test('where the stream ends before the state came', async () => {
    const { store, exchanges } = openStore()
    exchanges[0]?.answer(undefined, { status: 204 })
    await vi.advanceTimersByTimeAsync(0)
    expect(store).toMatchObject({ status: 'closed', error: { code: 'ended_early' } })
  })
})

describe('a store ends without an error', () => {
  test('when the bus has ended, and keeps the last state', async () => {
    const { store, send } = openStore()
    await send(snapshotText('e1:1', [1]) + eventText(2) + controlText('stream_ended', {}))
    expect(store).toMatchObject({ status: 'closed', error: undefined })
    expect(store.getSnapshot()).toEqual([1, 2])
    await store.ready
  })

  test('when the page came with the last state of a bus that has ended', async () => {
    const { store, exchanges } = openStore({ initial: [1, 2], lastEventId: 'e1:2' })
    exchanges[0]?.answer(undefined, { status: 204 })
    await store.ready
    expect(store).toMatchObject({ status: 'closed', error: undefined })
  })

  test.each(['close', 'an abort'])('at %s, and calls no listener any more', async (way) => {
    const controller = new AbortController()
    const { store, send, seen, exchanges } = openStore({ signal: controller.signal })
    await send(snapshotText('e1:1', [1]))
    if (way === 'close') store.close()
    else controller.abort()
    await vi.advanceTimersByTimeAsync(60_000)
    expect(store).toMatchObject({ status: 'closed', error: undefined })
    expect([seen.length, exchanges.length, exchanges[0]?.aborted]).toEqual([1, 1, true])
    expect(vi.getTimerCount()).toBe(0)
  })

  test('at the end of a `using` block', () => {
    const store = createStore('http://test/', { ...ticks, fetch: fakeServer().fetch })
    {
      using _ = store
    }
    expect(store).toMatchObject({ status: 'closed', error: undefined })
  })

  test('before it was ready, and tells who waits', async () => {
    const { store } = openStore()
    store.close()
    await expect(store.ready).rejects.toMatchObject({ code: 'ended_early' })
    expect(store).toMatchObject({ status: 'closed', error: undefined })
  })
})

describe('listeners', () => {
  test('are called once for what came together, and not for the same state', async () => {
    const reduce = (state: readonly number[], { id }: { id: number }) => (id % 2 ? state : [...state, id])
    const { send, seen } = openStore({ reduce })
    await send(snapshotText('e1:1', [1]) + eventText(2) + eventText(3) + eventText(4))
    await send(eventText(5))
    expect(seen).toEqual([[[1, 2, 4], 'live']])
  })

  test('hear of a lost connection, and of the next one', async () => {
    const { send, seen, cut } = openStore()
    await send(snapshotText('e1:1', []))
    await cut()
    await send(completeText)
    expect(seen.map(([, status]) => status)).toEqual(['live', 'reconnecting', 'live'])
  })

  test('hear that a connection is given up when the network is back, before the next one is there', async () => {
    const browser = fakeBrowser()
    onTestFinished(() => void vi.unstubAllGlobals())
    const { send, seen, exchanges } = openStore()
    await send(snapshotText('e1:1', [1]))
    await vi.advanceTimersByTimeAsync(5000)
    browser.goOnline()
    await vi.advanceTimersByTimeAsync(1000)
    expect([exchanges.length, seen.at(-1)]).toEqual([2, [[1], 'reconnecting']])
    await send(eventText(2) + completeText)
    expect(seen.at(-1)).toEqual([[1, 2], 'live'])
  })

  test('hear of no live state between a cut and the resync after it', async () => {
    const { send, seen, cut } = openStore()
    await send(snapshotText('e1:1', [1]))
    await cut()
    await send('')
    await send(resyncText({ snapshot: true }, 'e2'))
    await send(snapshotText('e2:1', [5]))
    expect(seen).toEqual([
      [[1], 'live'],
      [[1], 'reconnecting'],
      [[5], 'live'],
    ])
  })

  test('may throw, subscribe, unsubscribe and close while they are called', async () => {
    const { store, send } = openStore()
    const calls: string[] = []
    store.subscribe(() => {
      calls.push('throws')
      throw new Error('of a listener')
    })
    store.subscribe(() => {
      calls.push('acts')
      removeNext()
      store.subscribe(() => calls.push('new'))
    })
    const removeNext = store.subscribe(() => calls.push('removed'))
    await send(snapshotText('e1:1', [1]))
    expect(calls).toEqual(['throws', 'acts'])
    store.subscribe(store.close)
    store.subscribe(() => calls.push('behind the end'))
    await send(eventText(2))
    expect(calls).toEqual(['throws', 'acts', 'throws', 'acts', 'new'])
    expect(store.status).toBe('closed')
  })

  test('that throw are reported as uncaught in a page, and so is the error that ends a store', async () => {
    const reportError = vi.fn()
    vi.stubGlobal('reportError', reportError)
    vi.stubGlobal('document', new EventTarget())
    const { store, send } = openStore()
    const ofListener = new Error('of a listener')
    store.subscribe(() => {
      throw ofListener
    })
    await send(snapshotText('e1:1', [1]))
    expect(reportError.mock.calls).toEqual([[ofListener]])
    store.close()
    const failing = openStore()
    await failing.send(cursorText('e1:1'))
    vi.unstubAllGlobals()
    expect(reportError.mock.calls.slice(1)).toEqual([[failing.store.error]])
  })

  test.each([
    { status: 401, reads: 'in a listener', reports: 0 },
    { status: 401, reads: 'as it renders', reports: 0 },
    { status: 401, reads: 'only earlier', reports: 1 },
    { status: 403, reads: 'in a listener', reports: 1 },
  ])('a page that reads `error` $reads has $reports uncaught errors for a $status', async (scene) => {
    const reportError = vi.fn()
    vi.stubGlobal('reportError', reportError)
    vi.stubGlobal('document', new EventTarget())
    onTestFinished(() => void vi.unstubAllGlobals())
    const { store, exchanges } = openStore()
    const read = () => store.error
    read()
    if (scene.reads === 'in a listener') store.subscribe(read)
    if (scene.reads === 'as it renders') store.subscribe(() => Promise.resolve().then(read))
    await vi.advanceTimersByTimeAsync(0)
    exchanges[0]?.refuse(scene.status)
    await vi.advanceTimersByTimeAsync(1000)
    expect(store.error).toMatchObject({ status: scene.status })
    expect(reportError.mock.calls).toEqual(Array(scene.reports).fill([store.error]))
  })

  test('that subscribe twice are called twice, and leave one by one', async () => {
    const { store, send } = openStore()
    const listener = vi.fn()
    store.subscribe(listener)
    const leave = store.subscribe(listener)
    await send(snapshotText('e1:1', [1]))
    expect(listener).toHaveBeenCalledTimes(2)
    leave()
    leave()
    await send(eventText(2))
    expect(listener).toHaveBeenCalledTimes(3)
  })
})

describe('createStore', () => {
  function stubFetch() {
    const fetch = vi.spyOn(globalThis, 'fetch').mockReturnValue(new Promise(() => {}))
    onTestFinished(() => fetch.mockRestore())
    return fetch
  }

  test('calls the reducer as a method of the definition', async () => {
    const definition = {
      initial: [0] as readonly number[],
      reduce(): readonly number[] {
        return this.initial
      },
    }
    const { store, send } = openStore(definition)
    await send(snapshotText('e1:1', [1]) + eventText(2))
    expect(store.getSnapshot()).toEqual([0])
  })

  test('returns functions that need no this', async () => {
    const { store, send } = openStore()
    const { getSnapshot, subscribe, close } = store
    const listener = vi.fn()
    const leave = subscribe(listener)
    await send(snapshotText('e1:1', [1]))
    expect([getSnapshot(), listener.mock.calls.length]).toEqual([[1], 1])
    leave()
    close()
  })

  test('freezes the initial state with all that is in it', () => {
    const initial = { jobs: [{ step: 1 }], at: new Date(0) }
    createStore('http://test/', {
      initial,
      reduce: (state) => state,
      fetch: () => new Promise(() => {}),
    }).close()
    expect([initial, initial.jobs, initial.jobs[0]].every(Object.isFrozen)).toBe(true)
  })

  test('opens no connection for a relative URL outside browsers, where a page is being rendered', async () => {
    const fetch = stubFetch()
    const store = createStore('/events', { ...ticks, initial: [1, 2] })
    store.subscribe(() => {})
    expect([store.getSnapshot(), store.status, store.error]).toEqual([[1, 2], 'connecting', undefined])
    await expect(store.ready).rejects.toThrow('url')
    expect(fetch).not.toHaveBeenCalled()
  })

  test.each([
    ['options', undefined],
    ['reduce', { initial: 0 }],
    ['onOpen', { ...ticks, onOpen: 1 }],
    ['retryMs', { ...ticks, retryMs: -1 }],
  ])('refuses bad %s by name', (name, options) => {
    const fetch = stubFetch()
    expect(() => createStore('http://test/', options as never)).toThrow(name)
    expect(fetch).not.toHaveBeenCalled()
  })
})
