import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { type BusLike, EventBus, type PublishInput } from '../../../src/index.ts'
import { type Resumable, resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { scripted, textReader } from '../../support/fetch/answers.ts'
import { command, keyed, outcome } from '../../support/fetch/requests.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

/** Shared logs that can fail, at once or after a timeout. */
function backend(timeoutMs = 0) {
  const logs = new Map<string, EventBus>()
  const state = { isDown: false, openLogs: [] as EventBus[], stored: [] as PublishInput[] }
  async function reach() {
    if (!state.isDown) return
    if (timeoutMs) await new Promise((resolve) => setTimeout(resolve, timeoutMs))
    throw Object.assign(new Error('down'), { code: 'backend_unavailable' })
  }
  async function open(id: string) {
    await reach()
    const log = logs.get(id) ?? new EventBus()
    logs.set(id, log)
    return {
      subscribe: log.subscribe.bind(log),
      async publish(input: PublishInput) {
        await reach()
        state.stored.push(input)
        if (input.type === 'run') state.openLogs.push(log)
        return log.publish(input)
      },
      close() {
        state.openLogs = state.openLogs.filter((other) => other !== log)
      },
    } as unknown as BusLike
  }
  return Object.assign(state, { open })
}

test.each([0, 10_000])(
  'a response reaches its reader during an outage, and the log afterwards (timeout %i ms)',
  async (ms) => {
    const log = backend(ms)
    const { calls, handler } = scripted()
    const text = (await resumable(handler, { open: log.open })(keyed())).text()
    calls[0]?.write('before ')
    await vi.advanceTimersByTimeAsync(0)
    log.isDown = true
    calls[0]?.write('x'.repeat(200_000))
    calls[0]?.end()
    await vi.advanceTimersByTimeAsync(1000)
    expect(await text).toBe(`before ${'x'.repeat(200_000)}`)
    log.isDown = false
    await vi.advanceTimersByTimeAsync(11_000)
    expect(await (await resumable(handler, { open: log.open })(keyed())).text()).toBe(await text)
    expect(calls).toHaveLength(1)
  },
)

test('the process of a run still replays and stops it during an outage', async () => {
  const log = backend()
  const { calls, handler } = scripted()
  const route = resumable(handler, { open: log.open, ownerOf: () => 'ann', nameOf: () => 'chat' })
  await route(keyed())
  log.isDown = true
  calls[0]?.write('text')
  expect(await textReader(await route.replay(keyed(), 'chat')).next()).toBe('text')
  await route.stop(keyed(), 'chat')
  expect(calls[0]?.request.signal.aborted).toBe(true)
})

test.each([
  [false, '503 unavailable'],
  [true, '200 hi'],
])('with failOpen: %s, a new request during an outage gets %s', async (failOpen, expected) => {
  const log = backend()
  log.isDown = true
  const route = resumable((request) => new Response(request.body), { open: log.open, failOpen })
  expect(await outcome(route(keyed({}, 'hi')))).toBe(expected)
  expect(await outcome(route(keyed({ range: 'bytes=1-' })))).toBe('503 unavailable')
})

test('drain settles a second later if the log does not respond, and tells the reader', async () => {
  const log = backend(600_000)
  const { calls, handler } = scripted()
  const route = resumable(handler, { open: log.open })
  const reader = textReader(await route(keyed()))
  calls[0]?.write('half')
  expect(await reader.next()).toBe('half')
  log.isDown = true
  const drained = route.drain(0)
  await vi.advanceTimersByTimeAsync(1000)
  await drained
  expect(calls[0]?.request.signal.aborted).toBe(true)
  await expect(reader.next()).rejects.toThrow('writer_lost')
})

/** One process runs a handler, and another has a reader of it. The first dies when `kill` is called. */
async function twoProcesses(wrap: (id: string, bus: BusLike) => BusLike = (_, bus) => bus) {
  const { open } = backend()
  const { handler } = scripted()
  let isDead = false
  async function openMortal(id: string) {
    const bus = await open(id)
    return { ...bus, publish: (input) => (isDead ? new Promise(() => {}) : bus.publish(input)) } as BusLike
  }
  await resumable(handler, { open: openMortal })(keyed())
  const response = await resumable(handler, { open: async (id) => wrap(id, await open(id)) })(keyed())
  const onFailure = vi.fn()
  response.text().catch(({ code }) => onFailure(code))
  function kill() {
    isDead = true
  }
  return { onFailure, kill }
}

test('a reader learns within ten seconds that the process of the handler has died', async () => {
  const { onFailure, kill } = await twoProcesses()
  await vi.advanceTimersByTimeAsync(60_000)
  expect(onFailure).not.toHaveBeenCalled()
  kill()
  await vi.advanceTimersByTimeAsync(10_000)
  expect(onFailure).toHaveBeenCalledWith('writer_lost')
})

test('it does so even if each heartbeat takes 600 ms to publish', async () => {
  const roundTrip = () => new Promise((resolve) => setTimeout(resolve, 600))
  const { onFailure, kill } = await twoProcesses(
    (_, bus) => ({ ...bus, publish: (input) => roundTrip().then(() => bus.publish(input)) }) as BusLike,
  )
  kill()
  await vi.advanceTimersByTimeAsync(10_000)
  expect(onFailure).toHaveBeenCalledWith('writer_lost')
})

test('after a restart, the client learns it within ten seconds of reconnecting, however far it had backed off', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
  const { open } = backend()
  const { handler } = scripted()
  const killed = resumable(handler, { open: (id) => (id === 'processes' ? new EventBus() : open(id)) })
  const restarted = resumable(handler, { open })
  let attempts = 0
  async function fetch(url: unknown, init?: RequestInit): Promise<Response> {
    const request = new Request(`${url}`, init)
    if (++attempts === 1) return new Response('', await killed(request))
    return attempts < 8 ? new Response(null, { status: 502 }) : restarted(request)
  }
  const onFailure = vi.fn()
  const response = await resumingFetch({ fetch })('http://host/', { method: 'POST' })
  response.text().catch(({ code }) => onFailure(code))
  while (attempts < 8 && onFailure.mock.calls.length === 0) await vi.advanceTimersByTimeAsync(500)
  await vi.advanceTimersByTimeAsync(9500)
  expect(onFailure).toHaveBeenCalledWith('writer_lost')
})

test('a long connection that only repeats old bytes does not keep the client from giving up', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
  const route = resumable(scripted().handler)
  let first: Response | undefined
  async function fetch(url: unknown, init?: RequestInit): Promise<Response> {
    first ??= await route(new Request(`${url}`, init))
    let sent = 0
    async function pull(body: ReadableStreamDefaultController): Promise<void> {
      await new Promise((resolve) => setTimeout(resolve, 1000))
      if (++sent > 6) body.close()
      else body.enqueue(Buffer.from('x'))
    }
    return new Response(new ReadableStream({ pull }), first)
  }
  const onFailure = vi.fn()
  const response = await resumingFetch({ fetch })('http://host/', { method: 'POST' })
  response.text().catch(({ code }) => onFailure(code))
  await vi.advanceTimersByTimeAsync(200_000)
  expect(onFailure).toHaveBeenCalledWith('connection_lost')
})

test('a process whose heartbeats pause for 6 s, as around an outage of 3 s, is not taken for dead', async () => {
  const { open } = backend()
  const { calls, handler } = scripted()
  let isCutOff = false
  async function openUnreliable(id: string) {
    const bus = await open(id)
    return {
      ...bus,
      publish: (input) => (isCutOff ? Promise.reject(new Error('down')) : bus.publish(input)),
    } as BusLike
  }
  await resumable(handler, { open: openUnreliable })(keyed())
  const read = outcome(resumable(handler, { open })(keyed())).catch(({ code }) => code)
  await vi.advanceTimersByTimeAsync(3100)
  isCutOff = true
  await vi.advanceTimersByTimeAsync(5800)
  isCutOff = false
  calls[0]?.write('whole')
  calls[0]?.end()
  await vi.advanceTimersByTimeAsync(2000)
  expect(await read).toBe('200 whole')
})

test('a drained process serves a complete run, also after it has closed its log', async () => {
  const log = backend()
  const openLogs = new Set<string>()
  async function open(id: string) {
    if (id !== 'processes') openLogs.add(id)
    return { ...(await log.open(id)), close: () => void openLogs.delete(id) }
  }
  const route = resumable(() => new Response('whole'), { open, keepMs: 5000 })
  expect(await outcome(route(keyed()))).toBe('200 whole')
  await route.drain(Infinity)
  for (const source of ['memory', 'the log']) {
    const response = await route(keyed())
    expect([openLogs.size, await response.text()], `from ${source}`).toEqual([0, 'whole'])
    await vi.advanceTimersByTimeAsync(5000)
  }
})

test('a drained process reports writer_lost for a run that it has ended, from memory and from the log', async () => {
  const { calls, handler } = scripted()
  const route = resumable(handler, { open: backend().open, keepMs: 5000 })
  await route(keyed())
  calls[0]?.write('half')
  await Promise.all([route.drain(100), vi.advanceTimersByTimeAsync(100)])
  for (const ms of [0, 5000]) {
    await vi.advanceTimersByTimeAsync(ms)
    expect(await outcome(route(keyed({ range: 'bytes=4-' })))).toBe('410 writer_lost')
  }
})

test.each(['immediately', 'later'])(
  'a process whose subscription to heartbeats fails %s closes that bus, and listens on a new one',
  async (when) => {
    const close = vi.fn()
    let hasFailed = false
    const { onFailure, kill } = await twoProcesses((id, bus) => {
      if (id !== 'processes' || hasFailed) return bus
      hasFailed = true
      const subscribe: BusLike['subscribe'] = (options) =>
        Object.assign(bus.subscribe(options), {
          receive(_: unknown, reject: (error: unknown) => void) {
            if (when === 'later') setTimeout(reject, 100, new Error('denied'))
            else reject(new Error('denied'))
          },
        })
      return { ...bus, subscribe, close }
    })
    await vi.advanceTimersByTimeAsync(60_000)
    expect(close).toHaveBeenCalledOnce()
    expect(onFailure).not.toHaveBeenCalled()
    kill()
    await vi.advanceTimersByTimeAsync(10_000)
    expect(onFailure).toHaveBeenCalledWith('writer_lost')
  },
)

test('failOpen does not call a handler again that has thrown', async () => {
  const handler = vi.fn(() => Promise.reject(new Error('failed')))
  await expect(resumable(handler, { open: backend().open, failOpen: true })(keyed())).rejects.toThrow(
    'failed',
  )
  expect(handler).toHaveBeenCalledOnce()
})

test('the logs of a name stay open, and so do not expire, until the run has finished', async () => {
  const log = backend()
  const { calls, handler } = scripted()
  await resumable(handler, { open: log.open, ownerOf: () => 'ann', nameOf: () => 'chat' })(keyed())
  await vi.advanceTimersByTimeAsync(60_000)
  expect(log.openLogs).toHaveLength(2)
  calls[0]?.end()
  await vi.advanceTimersByTimeAsync(0)
  expect(log.openLogs).toEqual([])
})

test('a log holds no credential, key, name or cookie', async () => {
  const log = backend()
  const handler = () => new Response('text', { headers: { 'set-cookie': 'PRIVATE' } })
  const route = resumable(handler, { open: log.open, ownerOf: () => 'ann', nameOf: () => 'PRIVATE' })
  expect(await outcome(route(keyed({ cookie: 'PRIVATE', 'idempotency-key': 'PRIVATE' })))).toBe('200 text')
  expect(JSON.stringify(log.stored)).not.toContain('PRIVATE')
})

test('a gateway can forward its request unchanged to a service on the same log', async () => {
  const { open } = backend()
  const service: Resumable<[]> = resumable(() => new Response('hello'), { open })
  expect(await outcome(resumable(service, { open })(keyed()))).toBe('200 hello')
})

test.each(['refuses', 'throws'])('on a slow log, a key is free once its handler %s', async (how) => {
  const log = backend()
  async function open(id: string) {
    const bus = await log.open(id)
    const publish = (input: PublishInput) => new Promise(setImmediate).then(() => bus.publish(input))
    return { ...bus, publish } as BusLike
  }
  function handler({ headers }: Request) {
    if (headers.get('authorization') === 'new') return new Response('ok')
    if (how === 'throws') throw new Error('expired')
    return new Response(null, { status: 401 })
  }
  const route = resumable(handler, { open })
  await route(keyed({ authorization: 'old' })).catch(() => {})
  expect(await outcome(route(keyed({ authorization: 'new' })))).toBe('200 ok')
})

test('a stop ends a run for every process, although the process of the handler cannot write', async () => {
  const log = backend()
  const { handler } = scripted()
  let isCutOff = false
  async function openUntilCutOff(id: string) {
    const bus = await log.open(id)
    const publish = (input: PublishInput) => (isCutOff ? new Promise(() => {}) : bus.publish(input))
    return { ...bus, publish } as BusLike
  }
  await resumable(handler, { open: openUntilCutOff })(keyed())
  await vi.advanceTimersByTimeAsync(0)
  isCutOff = true
  const stopped = resumable(handler, { open: log.open })(keyed(command('stop')))
  await vi.advanceTimersByTimeAsync(1000)
  expect((await stopped).status).toBe(204)
  expect(log.stored.filter(({ type }) => type === 'end')).toMatchObject([{ data: { how: 'run_stopped' } }])
})

test('a request that needs several logs gets 503 during an outage, and leaves no rejection unhandled', async () => {
  const log = backend()
  const route = resumable(scripted().handler, { open: log.open, ownerOf: () => 'ann', nameOf: () => 'chat' })
  log.isDown = true
  expect(await outcome(route(keyed()))).toBe('503 unavailable')
  await vi.advanceTimersByTimeAsync(0)
})
