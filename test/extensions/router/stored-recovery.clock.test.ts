/* How a stored handler gets going again after crashes, blocked event loops and gaps. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, test, vi } from 'vitest'
import { createSqliteBus } from '../../../src/backends/sqlite/index.ts'
import { type Handler, handleEvents } from '../../../src/extensions/router/index.ts'
import type { BusEvent } from '../../../src/index.ts'
import { sleep } from '../../../src/util/timer.ts'
import { record } from '../../conformance/stored-site.ts'
import { block } from '../../support/clock.ts'
import { TestDatabase } from '../../support/sqlite/database.ts'
import {
  codesOf,
  hang,
  pass,
  quickServer,
  replicaOn,
  replicas,
  send,
  settled,
  useFakeClock,
} from './stored-replicas.ts'

useFakeClock()

describe('a claim that looks old', () => {
  test('is taken over by a worker that lives for 5 s', async () => {
    const { a, b } = await replicas()
    record(a.bus, {}, hang)
    await send(a, 'placed')
    a.cut()
    await pass(10_000, 1000)
    const { got } = record(b.bus)
    await pass(4500)
    expect(got).toEqual([1])
  })

  test('stays with an owner that renews it', async () => {
    const { a, b, server } = await replicas()
    record(a.bus, {}, hang)
    await send(a, 'placed')
    const { states } = server.stored as NonNullable<typeof server.stored>
    const set = states.set.bind(states)
    // The clock of every reader is an hour ahead of the claim's date.
    states.set = (name, state) => {
      vi.setSystemTime(Date.now() + 3_600_000)
      return set(name, state)
    }
    const { got } = record(b.bus)
    await pass(20_000)
    expect(got).toEqual([])
  })
})

describe('a call that has read its signal', () => {
  test('counts after blocking the event loop for 9 s', async () => {
    const { a } = await replicas()
    const { got, errors } = record(a.bus, {}, (_, { signal }) => signal.aborted || sleep(9500))
    await send(a, 'placed')
    block(9000)
    await pass(5000)
    expect([got, errors]).toEqual([[1], []])
  })

  test('is reported and repeated if its replica was cut off', async () => {
    const { a } = await replicas()
    const { got, errors } = record(
      a.bus,
      {},
      (_, { signal, attempt }) => signal.aborted || attempt === 2 || sleep(9000),
    )
    await send(a, 'placed')
    a.cut()
    await pass(9500)
    a.heal()
    await pass(3000)
    expect([got, codesOf(errors)]).toEqual([[1, 1], ['call_interrupted']])
  })
})

describe('after two crashes', () => {
  async function afterCrashes(handle: Handler<BusEvent>) {
    const { a, server } = await replicas()
    await send(a, 'placed', 'placed', 'placed')
    for (let n = 0; n < 2; n++) {
      const replica = await replicaOn(server)
      record(replica.bus, { concurrency: 3 }, hang)
      await pass(4500, 500)
      replica.cut()
      await pass(10_000, 1000)
    }
    const { got } = record(a.bus, { concurrency: 3 }, handle)
    await pass(4500)
    return got
  }

  test('the calls that were running start one at a time', async () => {
    const got = await afterCrashes(({ id }) => sleep(id === 1 ? 2000 : 60_000))
    expect(got).toEqual([1])
    await pass(2000)
    expect(got).toEqual([1, 2])
  })

  test('one that waits for another holds it up for 10 s', async () => {
    const got = await afterCrashes(({ id }) => id === 1 && hang())
    await pass(12_000)
    expect(got).toEqual([1, 2, 3])
  })
})

test('calls that keep failing are retried together', async () => {
  const { a } = await replicas()
  const { got } = record(a.bus, { concurrency: 2 }, (_, { attempt = 0 }) =>
    attempt < 3 ? Promise.reject() : hang(),
  )
  await send(a, 'placed', 'placed')
  await pass(6000)
  expect(got).toHaveLength(6)
})

test.each([
  { count: 2, step: 10, ms: 6000, last: { from: 11, to: 20 } },
  { count: 4, step: 10, ms: 0, last: { from: 31, to: 40 } },
  { count: 3, step: 25, ms: 3000, last: { from: 51, to: 75 } },
  { count: 3, step: 10, ms: 3000, last: { from: 21, to: 50 } },
])(
  'the last of $count gaps of $step events that take $ms ms each is $last',
  async ({ count, step, ms, last }) => {
    const { a } = await replicas()
    await send(a, ...Array(100).fill('placed'))
    await settled(a.bus.trim(step))
    const gaps: unknown[] = []
    const onGap = (gap: { to: number }) =>
      gaps.push(gap) < count && sleep(ms).then(() => a.bus.trim(gap.to + step, { force: true }))
    const { got } = record(a.bus, { epoch: a.bus.epoch, onGap })
    await pass(8000)
    expect([gaps.at(-1), got[0]]).toEqual([last, last.to + 1])
  },
)

test('a slow handler reads only a little ahead', async () => {
  const server = quickServer({ pageSize: 500 })
  await send(await replicaOn(server), ...Array(1000).fill('placed'))
  const log = server.log.bind(server)
  const lengths: number[] = []
  server.log = () => {
    const { read, ...rest } = log()
    return {
      ...rest,
      read: (afterId, toId) => (lengths.push(toId - afterId) ? read(afterId, toId) : read(0, 0)),
    }
  }
  const { got } = record((await replicaOn(server)).bus, { concurrency: 8 }, () => sleep(2000))
  await pass(20_000, 500)
  expect(got.length).toBeGreaterThan(64)
  expect(Math.max(...lengths)).toBeLessThan(50)
})

test('a call is repeated if another closed bus drops a publish at the shutdown, but not before', async () => {
  const { a, b } = await replicas()
  const inbox = await replicaOn(quickServer())
  void inbox.bus.close()
  const { handler } = record(a.bus, {}, () => sleep(500).then(() => inbox.bus.publish({ type: 'shipped' })))
  await send(a, 'placed', 'placed')
  await pass(600)
  await settled(handler.close())
  const { got } = record(b.bus)
  await pass(100)
  expect(got).toEqual([2])
})

test("retries and renewals follow one long advance of a test's fake clock", async () => {
  const bus = createSqliteBus({ database: new TestDatabase(':memory:').database, key: 'orders' })
  const calls: unknown[] = []
  record(bus, {}, async (_, { attempt = 0, signal }) => {
    if (attempt <= 5) throw new Error('down')
    await sleep(20_000)
    calls.push([attempt, signal.aborted])
  })
  void bus.publish({ type: 'placed' })
  await vi.advanceTimersByTimeAsync(200_000)
  expect(calls).toEqual([[6, false]])
  await settled(bus.close())
})

describe.each([{}, { storeAs: 'mails' }])('with %o', (options) => {
  test('no call inherits what another has entered', async () => {
    const { a } = await replicas()
    const tenant = new AsyncLocalStorage<number>()
    const seen: unknown[] = []
    await send(a, 'placed', 'placed', 'placed')
    handleEvents(a.bus, { ...options, lastEventId: 0, concurrency: 2 }, ({ id }) => {
      seen.push(tenant.getStore())
      tenant.enterWith(id)
    })
    await pass(100)
    expect(seen).toEqual([undefined, undefined, undefined])
  })

  test("the default print names the handler and the event, but not the event's data", async () => {
    block(120_000)
    const print = vi.spyOn(console, 'error').mockImplementation(() => {})
    const { bus } = await replicaOn(quickServer(), { onDiagnostic: undefined })
    handleEvents(bus, { ...options, label: 'mails', lastEventId: 0 }, () =>
      Promise.reject(Object.assign(new Error(), { code: options.storeAs })),
    )
    void bus.publish({ type: 'placed', data: 'ada' })
    await pass(100)
    expect(print.mock.calls.join()).toContain('handler "mails", event 1 of type "placed"')
    expect(print.mock.calls.join()).not.toMatch(/\bada\b/)
    print.mockRestore()
  })
})
