/* An application's tests, for any runner. A test that waits for a fake timer by mistake times out. */

const assert = require('node:assert/strict')

/** `entries` has the package's modules by subpath. `clock` has the runner's `fake`, `fakeDate`, `restore` and `advance`. */
module.exports = function userSuite({ test, afterEach, entries, clock }) {
  const { EventBus } = entries['']
  const { watchBus } = entries['/client']
  const { handleEvents } = entries['/router']
  const { createStore } = entries['/state']
  const { sseResponse } = entries['/web']

  const hasFetch = typeof fetch === 'function'
  const url = globalThis.location ? '/events' : 'http://localhost/events'
  const realFetch = globalThis.fetch
  const add = (bus, data = 1) => bus.publish({ type: 'added', data })
  const counter = { initial: 0, reduce: (sum, { data }) => sum + data }
  const respond = (bus, options) => sseResponse(bus, new Request('http://localhost/events'), options)

  function mockFetch(bus) {
    globalThis.fetch = async (input, init) => sseResponse(bus, new Request(input, init))
  }

  async function readUntil(chunks, pattern) {
    let text = ''
    while (!pattern.test(text)) text += Buffer.from((await chunks.next()).value)
  }

  const until = (store, isDone) => new Promise((resolve) => store.subscribe(() => isDone() && resolve()))

  const everywhere = {
    async 'a loop'(bus) {
      const events = bus.subscribe()
      void Promise.resolve().then(() => add(bus, 7))
      for await (const { data } of events) return assert.equal(data, 7)
      assert.fail('the loop ended without an event')
    },
    async 'a handler'(bus) {
      const received = new Promise((resolve) => handleEvents(bus, { type: 'added' }, resolve))
      add(bus, 7)
      assert.equal((await received).data, 7)
    },
    'a byte limit'() {
      const bus = new EventBus({ maxRingBytes: 1500 })
      for (let n = 0; n < 3; n++) add(bus, 'é🙂'.repeat(100))
      assert.equal(bus.earliestAvailableId, 2)
    },
  }
  const withFetch = {
    async 'a web route'(bus) {
      const chunks = (await respond(bus)).body.values()
      for (const word of ['first', 'second']) {
        add(bus, word)
        await readUntil(chunks, new RegExp(word))
      }
      await chunks.return()
    },
    async 'a store'(bus) {
      mockFetch(bus)
      add(bus, 3)
      const store = createStore(url, { ...counter, lastEventId: 0 })
      await until(store, () => store.status === 'live')
      add(bus, 4)
      await until(store, () => store.getSnapshot() === 7)
      store.close()
    },
    async watchBus(bus) {
      mockFetch(bus)
      const { promise, resolve } = Promise.withResolvers()
      const stop = watchBus(url, { onReset: () => add(bus, 7), onEvent: resolve })
      assert.equal((await promise).data, 7)
      stop()
    },
  }
  const withoutFetch = {
    async 'a store'() {
      const store = createStore(url, { ...counter, lastEventId: 0 })
      await until(store, () => store.status === 'closed')
      assert.equal(store.error.code, 'api_missing')
    },
    async watchBus() {
      const error = await new Promise((resolve) =>
        watchBus(url, { onStatus: (status, cause) => status === 'closed' && resolve(cause) }),
      )
      assert.equal(error.code, 'api_missing')
    },
  }
  const timed = {
    async expiry() {
      const bus = new EventBus({ maxAgeMs: 60_000 })
      add(bus)
      await clock.advance(120_000)
      add(bus)
      assert.equal(bus.earliestAvailableId, 2)
    },
  }
  const timedWithFetch = {
    async 'a heartbeat'(bus) {
      const chunks = (await respond(bus, { heartbeatMs: 60_000 })).body.values()
      add(bus, 'first')
      await readUntil(chunks, /first/)
      await Promise.all([readUntil(chunks, /^:/m), clock.advance(60_000)])
      await chunks.return()
    },
    async 'a retry'(bus) {
      globalThis.fetch = () => Promise.reject(new TypeError('offline'))
      const [retry, reset] = [Promise.withResolvers(), Promise.withResolvers()]
      const stop = watchBus(url, {
        retryMs: 60_000,
        maxRetryMs: 60_000,
        onRetry: retry.resolve,
        onReset: reset.resolve,
      })
      const { delayMs } = await retry.promise
      mockFetch(bus)
      await clock.advance(Math.ceil(delayMs))
      await reset.promise
      stop()
    },
  }

  test('timers run while only Date is mocked', async () => {
    clock.fakeDate()
    // Unreferenced timers alone would let the process exit.
    const keepAlive = setTimeout(() => {}, 10_000)
    const rooms = new entries[''].BusRegistry({ idleMs: 5 })
    rooms.get('room')
    while (rooms.size > 0) await new Promise((resolve) => setTimeout(resolve).unref?.())
    await rooms.close()
    if (hasFetch) {
      const chunks = respond(new EventBus(), { heartbeatMs: 1, heartbeatEvent: 'ping' }).body.values()
      await readUntil(chunks, /event: ping/)
      await chunks.return()
      const poll = sseResponse(new EventBus(), new Request('http://localhost/?ssePoll=1'))
      assert.match(await poll.text(), /done/)
    }
    clearTimeout(keepAlive)
  })

  afterEach(() => {
    clock.restore()
    globalThis.fetch = realFetch
  })
  for (const timers of ['real', 'fake', 'restored']) {
    const tests = { ...everywhere, ...(hasFetch ? withFetch : withoutFetch) }
    if (timers === 'fake') Object.assign(tests, timed, hasFetch && timedWithFetch)
    for (const [name, run] of Object.entries(tests)) {
      test(`${name} with ${timers} timers`, async () => {
        if (timers === 'fake') clock.fake()
        await run(new EventBus())
      })
    }
  }
}
