/* The clocks and faults of `storedHandler`. test/conformance/stored-operator.ts has the rules for every backend. */

import { describe, expect, test } from 'vitest'
import { storedHandler } from '../../../src/extensions/router/index.ts'
import { type BusLike, EventBus } from '../../../src/index.ts'
import { record } from '../../conformance/stored-site.ts'
import { SlowHandler } from '../../support/router/router.ts'
import {
  fail,
  hang,
  pass,
  quickServer,
  type Replica,
  replicaOn,
  replicas,
  send,
  settled,
  useFakeClock,
} from './stored-replicas.ts'

useFakeClock()

const mailsOn = ({ bus }: Replica) => storedHandler(bus, 'mails')

describe('status', () => {
  test.each([
    [Object.assign(new Error('ada@example.com bounces'), { code: 550 }), '550'],
    [new DOMException('ada@example.com is slow', 'TimeoutError'), 'TimeoutError'],
    [new RangeError('ada@example.com bounces'), 'RangeError'],
    ['ada@example.com bounces', 'Error'],
    [{ code: 'E'.repeat(1000) }, 'E'.repeat(40)],
  ])('has only the code or name of the error %#', async (thrown, error) => {
    const { a, b, server } = await replicas()
    record(a.bus, {}, () => Promise.reject(thrown))
    await send(a, 'placed')
    expect((await settled(mailsOn(b).status()))?.pending).toMatchObject([{ id: 1, attempts: 1, error }])
    expect(server.stored?.states.get('handler:mails')?.json).not.toContain('ada@')
  })

  test("leaves out the events that a wrapper's filter hides", async () => {
    const { a, b } = await replicas()
    record(a.bus, { concurrency: 2 }, fail)
    await send(a, 'secret', 'placed')
    const subscribe: BusLike['subscribe'] = (options) =>
      b.bus.subscribe({ ...options, filter: ({ type }) => type !== 'secret' })
    const wrapper = new Proxy(b.bus, {
      get(bus, key) {
        const value = key === 'subscribe' ? subscribe : Reflect.get(bus, key)
        return typeof value === 'function' ? value.bind(bus) : value
      },
    })
    const status = await settled(storedHandler(wrapper, 'mails').status())
    expect(status?.pending.map(({ id }) => id)).toEqual([2])
  })

  test('lists a gap, which can be skipped', async () => {
    const { a, b } = await replicas()
    await send(a, 'placed', 'placed', 'placed')
    await settled(a.bus.trim(2))
    const { got } = record(a.bus, { epoch: a.bus.epoch, onGap: fail })
    await pass(100)
    expect((await settled(mailsOn(b).status()))?.pending).toEqual([
      { id: 1, event: undefined, attempts: 1, error: 'Error' },
    ])
    await settled(mailsOn(b).skip(1))
    await pass(100)
    expect(got).toEqual([3])
  })
})

describe('a call that ignores its signal', () => {
  test('loses its place 5 s after a skip, and its late error is not reported', async () => {
    const { a, b } = await replicas()
    const slow = new SlowHandler()
    const { errors } = record(a.bus, {}, slow.handle)
    await send(a, 'placed', 'placed')
    await settled(mailsOn(b).skip(1))
    await pass(4500)
    expect([slow.started, slow.call(1).context.signal.aborted]).toEqual([[1], true])
    await pass(1000)
    slow.call(1).fail(new Error('aborted'))
    await pass(100)
    expect([slow.started, errors]).toEqual([[1, 2], []])
  })

  test('is not started again beside itself after a seek, and its result does not count for the replay', async () => {
    const { a, b } = await replicas()
    const slow = new SlowHandler()
    record(a.bus, { concurrency: 2 }, slow.handle)
    await send(a, 'placed')
    const other = record(b.bus)
    await settled(mailsOn(b).seek(0))
    await pass(2000)
    expect([slow.started, other.got]).toEqual([[1], []])
    await slow.finish(1)
    await pass(100)
    expect(slow.started).toEqual([1, 1])
  })
})

describe('a seek', () => {
  async function withHandled(options = {}) {
    const server = quickServer()
    const [a, b] = [await replicaOn(server, options), await replicaOn(server, options)]
    const handler = record(a.bus)
    await send(a, 'placed', 'placed')
    return { server, a, b, ...handler }
  }

  test.each([
    { lacks: [], ms: 0 },
    { lacks: ['amendState'], ms: 0 },
    { lacks: ['broadcast'], ms: 1200 },
  ])('reaches an idle replica within $ms ms if the log lacks $lacks', async ({ lacks, ms }) => {
    const { b, got } = await withHandled({ lacks })
    await settled(mailsOn(b).seek(1))
    await pass(ms)
    expect(got).toEqual([1, 2, 2])
  })

  test('reaches a replica that has missed the hint when it reconnects', async () => {
    const { server, a, b, got } = await withHandled()
    a.cut()
    await settled(mailsOn(b).seek(1))
    a.heal()
    server.kill()
    server.up()
    await pass(500)
    expect(got).toEqual([1, 2, 2])
  })

  test('is part of what waitForHandlers waits for on the same bus', async () => {
    const { a, got, done } = await withHandled({ oneWayMs: 50, lacks: ['broadcast'] })
    await pass(1000)
    await settled(mailsOn(a).seek(0).then(done))
    expect(got).toEqual([1, 2, 1, 2])
  })

  test('works for a name that has not run since a failover', async () => {
    const { server, a, b, handler } = await withHandled()
    await handler.close()
    server.stored = Object.assign(server.stored as never, { epoch: 'next', inheritedId: 2 })
    await settled(mailsOn(b).seek(1))
    const { got } = record(a.bus)
    await pass(1500)
    expect(got).toEqual([2])
  })

  test('leaves the claim of a crashed replica to expire as it would', async () => {
    const { a, b, server } = await replicas()
    record(a.bus, {}, hang)
    await send(a, 'placed', 'placed')
    a.cut()
    const { got } = record(b.bus)
    await pass(5000)
    await settled(mailsOn(b).seek(1))
    await pass(3000)
    expect([got, server.stored?.states.get('handler:mails')?.lastEventId]).toEqual([[], 1])
    await pass(3200)
    expect(got).toEqual([2])
  })
})

describe('remove', () => {
  test('waits for the claim of a crashed replica to expire', async () => {
    const { a, b } = await replicas()
    record(a.bus, {}, hang)
    await send(a, 'placed')
    a.cut()
    const startedAt = performance.now()
    expect(await settled(mailsOn(b).remove())).toBe(true)
    expect(performance.now() - startedAt).toBeGreaterThan(9000)
  })

  test('says so if the log cannot delete a state', async () => {
    const a = await replicaOn(quickServer(), { lacks: ['deleteState'] })
    await settled(record(a.bus).handler.close())
    await expect(settled(mailsOn(a).remove())).rejects.toMatchObject({ code: 'backend_unsupported' })
  })
})

test('routine looks at the state do not count as a use of the bus', async () => {
  const a = await replicaOn(quickServer(), { lacks: ['broadcast'], oneWayMs: 100 })
  record(a.bus)
  await pass(1000)
  const counts = new Set<number>()
  for (let n = 0; n < 30; n++) counts.add(await pass(100).then(() => a.bus.subscriberCount))
  expect([[...counts], a.requests.includes('loadState')]).toEqual([[0], true])
})

test('bad input is refused with a code, and changes nothing', async () => {
  const { a, server } = await replicas()
  const readOnly = await replicaOn(server, { readOnly: true })
  record(a.bus, {}, fail)
  await send(a, 'placed')
  const calls = [
    () => storedHandler(new EventBus(), 'mails'),
    () => storedHandler(a.bus, ''),
    () => storedHandler(a.bus, 'mials').skip(1),
    () => storedHandler(a.bus, 'mials').seek(0),
    ...['1', 0, 1.5, Number.NaN].map((id) => () => mailsOn(a).skip(id as never)),
    ...['0', -1, 2, 0.5].map((id) => () => mailsOn(a).seek(id as never)),
    () => mailsOn(readOnly).skip(1),
    () => mailsOn(readOnly).seek(1),
    () => mailsOn(readOnly).remove(),
  ]
  const codes = []
  for (const call of calls)
    codes.push(await settled(Promise.resolve().then(call as () => unknown)).catch(({ code }) => code))
  expect(codes).toEqual([...Array(12).fill('invalid_argument'), ...Array(3).fill('read_only')])
  expect(await settled(mailsOn(readOnly).status())).toMatchObject({ position: 0, pending: [{ id: 1 }] })
})
