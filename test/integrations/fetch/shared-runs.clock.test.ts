/** Runs that several processes share through a log that is slow, fails, or was written by another release. */

import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { type BusLike, EventBus, type PublishInput } from '../../../src/index.ts'
import { type ResumableOptions, resumable } from '../../../src/integrations/fetch/index.ts'
import { pass, passWithTurns } from '../../support/clock.ts'
import { codeOf, scripted, textReader } from '../../support/fetch/answers.ts'
import { command, keyed, MARK, outcome } from '../../support/fetch/requests.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

type Fault = (event: PublishInput) => unknown
const down = () => Promise.reject(Object.assign(new Error('down'), { code: 'backend_unavailable' }))
const delay = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))
const only = (type: string, fault: Fault) => (event: PublishInput) => event.type === type && fault(event)
const NAMED = { ownerOf: () => 'ann', nameOf: () => 'chat' }

/** What a promise has settled with after `ms`, or undefined. */
async function after(ms: number, pending: Promise<unknown>) {
  let result: unknown
  void pending.catch(({ code }) => code).then((value) => (result = value))
  await passWithTurns(ms)
  return result
}

function cluster(shared: ResumableOptions = {}) {
  const logs = new Map<string, EventBus>()
  const logOf = (id: string) => logs.get(id) ?? (logs.set(id, new EventBus()).get(id) as EventBus)
  const stored: (PublishInput & { log: string })[] = []
  const { calls, handler } = scripted({ headers: { 'x-model': 'large' } })
  /** A process. Its `fault` runs before each publish, and can delay it, fail it, or return `'rejected'`. */
  function start(options: ResumableOptions = {}, respond: (request: Request) => Response = handler) {
    const buses = new Map<string, BusLike>()
    const state = { buses, fault: undefined as Fault | undefined }
    function open(id: string): BusLike {
      const { lastEventId, earliestAvailableId } = logOf(id)
      const subscribe: BusLike['subscribe'] = (options) => logOf(id).subscribe(options)
      async function publish(event: PublishInput) {
        if ((await state.fault?.(event)) === 'rejected' || bus.closed) return undefined
        stored.push({ ...event, log: id })
        return logOf(id).publish(event)
      }
      const close = () => void (Object.assign(bus, { closed: true }) && buses.delete(id))
      const bus = buses.get(id) ?? ({ lastEventId, earliestAvailableId, subscribe, publish, close } as never)
      return buses.set(id, bus) && bus
    }
    return Object.assign(state, { route: resumable(respond, { open, ...shared, ...options }) })
  }
  const runLog = () => logOf(stored.find(({ type }) => type === 'claim')?.log as string)
  const write = (text: string) => calls.at(-1)?.write(text)
  const end = () => calls.at(-1)?.end()
  return { logs, logOf, stored, calls, start, runLog, write, end, one: start(), other: start() }
}

test('a slow log holds the handler back, and gets every byte', async () => {
  const { one, calls, stored, write, end } = cluster({ maxBytes: 1000 })
  one.fault = only('bytes', () => delay(400))
  const text = (await one.route(keyed())).text()
  for (const size of [300_000, 300_000, ...Array(20).fill(1000)]) write('x'.repeat(size))
  end()
  expect(await after(3000, text)).toBeUndefined()
  expect(await after(3000, text)).toHaveLength(620_000)
  const pieces = stored.flatMap(({ data }) => atob((data as { bytes?: string }).bytes ?? ''))
  expect([pieces.join('').length, calls[0]?.request.signal.aborted]).toEqual([620_000, false])
})

test('a reader in another process holds the handler back until it leaves, and loses nothing', async () => {
  const { one, other, write, end } = cluster({ maxBytes: 1000 })
  const first = await one.route(keyed(command('start')))
  const slow = textReader(await other.route(keyed()))
  const next = slow.next()
  await pass(0)
  const fast = outcome(first)
  for (let n = 0; n < 4; n++) write('x'.repeat(200_000))
  end()
  expect(await after(1000, fast)).toBeUndefined()
  for (let length = (await next)?.length ?? 0; length < 300_000;) length += (await slow.next())?.length ?? NaN
  expect(await after(0, fast)).toBeUndefined()
  await slow.cancel()
  expect(await after(0, fast)).toHaveLength(800_004)
  // Without a reader, that process has retained only the last bytes.
  expect(await outcome(other.route(keyed({ range: 'bytes=500000-' })))).toBe('410 bytes_gone')
})

test('a reader whose process has died holds a run for keepMs, which is stopped after another', async () => {
  const { one, other, calls, write } = cluster({ maxBytes: 1000, keepMs: 5000 })
  await one.route(keyed())
  void textReader(await other.route(keyed())).next()
  await pass(0)
  other.fault = down
  write('x'.repeat(2000))
  await pass(9999)
  expect(calls[0]?.request.signal.aborted).toBe(false)
  await pass(1)
  expect(calls[0]?.request.signal.aborted).toBe(true)
})

test('a client can resume in another process from a byte that is not stored yet', async () => {
  const { one, other, write, end } = cluster()
  const reader = textReader(await one.route(keyed()))
  write('one ')
  await reader.next()
  const resumed = await other.route(keyed({ range: 'bytes=4-' }))
  write('two')
  end()
  expect([resumed.headers.get('x-model'), await outcome(resumed)]).toEqual(['large', '206 two'])
})

test.each([down, () => 'rejected'])('a log is refilled after a long outage with data loss', async (fault) => {
  const { one, other, logs, write, end } = cluster()
  await one.route(keyed())
  write('before')
  await pass(1000)
  one.fault = fault
  write('x'.repeat(200_000))
  await pass(120_000)
  logs.clear()
  one.fault = undefined
  await pass(2000)
  end()
  expect(await after(0, outcome(other.route(keyed())))).toBe(`200 before${'x'.repeat(200_000)}`)
})

test('a reader in another process fails at once at a gap that an outage has left', async () => {
  const { one, other, write } = cluster({ maxBytes: 1000, keepMs: 2000 })
  void (await one.route(keyed())).text()
  const remote = (await other.route(keyed())).text()
  write('before')
  await pass(0)
  one.fault = only('bytes', down)
  for (let n = 0; n < 10; n++) write('x'.repeat(2000))
  await pass(3000)
  one.fault = undefined
  expect(await after(1000, remote)).toBe('bytes_gone')
})

test('a process gives up on storing a run, and later reports it as lost', async () => {
  const { one, write, end } = cluster({ keepMs: 600_000 })
  await one.route(keyed())
  one.fault = down
  write('text')
  end()
  await pass(180_000)
  one.fault = vi.fn()
  await pass(600_000)
  expect(one.fault).not.toHaveBeenCalled()
  expect(await after(0, outcome(one.route(keyed({ range: 'bytes=4-' }))))).toBe('410 writer_lost')
})

test('a retry does not wait forever for a key whose release cannot be stored', async () => {
  const refusing = cluster().start({}, () => new Response(null, { status: 429 }))
  refusing.fault = only('released', down)
  await after(1000, refusing.route(keyed()))
  expect(await after(70_000, outcome(refusing.route(keyed())))).toBe('410 run_failed')
})

test('a key whose log has failed to open works after the outage', async () => {
  const open = vi.fn(async () => new EventBus()).mockImplementationOnce(down)
  const { route } = cluster().start({ open }, () => new Response('ok'))
  const refused = await route(keyed())
  expect([refused.status, refused.headers.get('retry-after')]).toEqual([503, '1'])
  expect(await outcome(route(keyed()))).toBe('200 ok')
})

test.each([true, false])('a process taken for dead serves its reader (stored: %s)', async (isStored) => {
  const { one, other, start, write, end } = cluster()
  const [local, remote] = [outcome(await one.route(keyed())), outcome(other.route(keyed()))]
  one.fault = only('alive', down)
  if (!isStored) other.fault = only('end', down)
  expect(await after(10_000, remote)).toBe('writer_lost')
  if (isStored) expect(await after(0, outcome(start().route(keyed())))).toBe('410 writer_lost')
  write('whole')
  end()
  expect(await local).toBe('200 whole')
})

test('a process that has been idle is not taken for dead', async () => {
  const { one, other, start, calls, write, end } = cluster()
  for (const { route } of [other, one]) {
    await route(keyed({ 'idempotency-key': `${calls.length}` }))
    await pass(2000)
  }
  for (const call of [...calls].reverse()) await after(20_000, Promise.resolve(call.end()))
  await after(100, one.route(keyed()))
  const remote = Promise.all([other, start()].map(({ route }) => outcome(route(keyed()))))
  await pass(20_000)
  write('whole')
  end()
  expect(await remote).toEqual(['200 whole', '200 whole'])
})

test('a second writer of a key neither adds to the run, nor ends or frees it', async () => {
  const { one, other, runLog, calls, write, end } = cluster()
  await one.route(keyed())
  await pass(0)
  const writer = 'second'
  runLog().publish({ type: 'released', data: { token: 'second' } })
  runLog().publish({ type: 'bytes', data: { at: 0, bytes: btoa('wrong'), writer } })
  runLog().publish({ type: 'end', data: { how: 'complete', length: 5, writer } })
  write('right')
  end()
  expect([await after(0, outcome(other.route(keyed()))), calls.length]).toEqual(['200 right', 1])
})

test.each(['cancel', 'end'])('a handler is aborted by a late %s from another process', async (type) => {
  const { one, other, calls, runLog } = cluster()
  other.fault = only('cancel', () => delay(100))
  if (type === 'cancel') await after(50, other.route(keyed(command('stop'))))
  await one.route(keyed())
  if (type === 'end') runLog().publish({ type, data: { how: 'run_stopped' } })
  await pass(50)
  expect(calls[0]?.request.signal.aborted).toBe(true)
})

test('a request does not wait forever for its claim if its subscription ends', async () => {
  const { one, logs } = cluster()
  one.fault = only('claim', () => {
    for (const [id, log] of logs) if (logs.delete(id)) log.close()
  })
  expect(await after(0, outcome(one.route(keyed())))).toBe('410 writer_lost')
})

test('a run that is stopped before it is listed by name never calls the handler', async () => {
  const { one, calls } = cluster(NAMED)
  one.fault = only('run', () => delay(100))
  const started = outcome(one.route(keyed()))
  await pass(50)
  await one.route(keyed(command('stop')))
  expect([await after(50, started), calls]).toEqual(['410 run_stopped', []])
})

test('a stop by name spares a run that has reused the key under another name', async () => {
  const { start, other, calls } = cluster({ ownerOf: () => 'ann', nameOf: (request) => request.text() })
  const refusing = start({}, () => new Response(null, { status: 429 }))
  refusing.fault = only('ended', down)
  await refusing.route(keyed({}, 'first'))
  await other.route(keyed({}, 'second'))
  await other.route.stop(keyed(), 'first')
  expect(calls[0]?.request.signal.aborted).toBe(false)
})

test('a stop by name finds the newest run although the open bus of the list is out of date', async () => {
  const { one, other, calls } = cluster(NAMED)
  await one.route(keyed())
  await other.route(keyed({ 'idempotency-key': 'next' }))
  await one.route.stop(keyed(), 'chat')
  expect(calls.map(({ request }) => request.signal.aborted)).toEqual([false, true])
})

test('a run of an earlier release is retried and resumed, without the cookies in its log', async () => {
  const { one, other, logs, logOf, stored, write, end } = cluster(NAMED)
  const first = await one.route(keyed(command('start')))
  await one.route(keyed({ 'idempotency-key': 'next' }))
  write('next')
  end()
  await pass(0)
  logs.clear()
  for (const { log, type, data } of stored) {
    const json = JSON.stringify(data).replace(/[\da-f]{32}_|"(body|name)":"\w+",/g, '')
    logOf(log).publish({ type, data: JSON.parse(json.replace('x-model', 'set-cookie')) })
  }
  const token = first.headers.get('resumable-run')?.split('_')[1]
  const joined = await other.route.replay(keyed({ 'resumable-run': `resume ${MARK} ${token}` }), 'chat')
  expect([joined.status, joined.headers.getSetCookie()]).toEqual([200, []])
  expect(await outcome(other.route(keyed({ 'idempotency-key': 'next' })))).toBe('200 next')
})

test('waitUntil lasts as long as a named run, which outlives its subscription to the log', async () => {
  const { start, runLog, write, end } = cluster(NAMED)
  const waitUntil = vi.fn()
  const text = outcome(await start({ waitUntil }).route(keyed()))
  const finished = waitUntil.mock.lastCall?.[0].then(() => 'finished')
  runLog().close()
  expect(await after(5000, finished)).toBeUndefined()
  write('whole')
  end()
  expect([await after(0, text), await after(180_000, finished)]).toEqual(['200 whole', 'finished'])
})

test.each([true, false])('a drain closes logs, and spares remote runs (reader: %s)', async (isReading) => {
  const { one, other, calls, runLog } = cluster()
  await one.route(keyed())
  const text = isReading && codeOf((await other.route(keyed())).text())
  const unread = await other.route(keyed())
  await after(3000, other.route.drain(0))
  expect(calls[0]?.request.signal.aborted).toBe(false)
  if (text) await one.route(keyed(command('stop')))
  expect(await after(3000, unread.text())).toBe(text ? 'run_stopped' : 'bytes_gone')
  expect([other.buses.size, runLog().subscriberCount]).toEqual([0, 1])
})

test('runs that a process only reads count towards maxTotalBytes', async () => {
  const { one, start, write, end } = cluster()
  const reading = start({ maxTotalBytes: 100_000 })
  for (const key of 'abcdef') {
    await one.route(keyed({ 'idempotency-key': key }))
    write('x'.repeat(40_000))
    end()
    await pass(0)
    expect(await outcome(reading.route(keyed({ 'idempotency-key': key })))).toHaveLength(40_004)
  }
  await pass(3000)
  expect(reading.buses.size).toBe(2)
})

test('a disconnect aborts a handler that failOpen has started', async () => {
  const { start, calls } = cluster({ open: down, failOpen: true })
  const connection = new AbortController()
  const request = new Request(keyed(), { signal: connection.signal })
  await start().route(request)
  connection.abort()
  expect([request.signal.aborted, calls[0]?.request.signal.aborted]).toEqual([true, true])
})
