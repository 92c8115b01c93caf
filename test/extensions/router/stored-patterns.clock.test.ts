/* Deploys and rollbacks that change the pattern of a stored handler. */

import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { storedHandler } from '../../../src/extensions/router/index.ts'
import { sleep } from '../../../src/util/timer.ts'
import { record } from '../../conformance/stored-site.ts'
import { range } from '../../support/bus/frames.ts'
import { block } from '../../support/clock.ts'
import {
  codesOf,
  fail,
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

const DAY_MS = 86_400_000
const [NARROW, WIDE] = ['placed', '(placed|refunded)']

/** Runs one release by itself, publishes these types, and returns what it got and reported. */
async function release(replica: Replica, type: string, ...types: string[]) {
  const { handler, got, errors } = record(replica.bus, { type })
  await pass(100)
  await send(replica, ...types)
  await pass(5000, 500)
  await settled(handler.close())
  return [...got, ...codesOf(errors)]
}

async function afterReleases(...patterns: string[]) {
  const all = await replicas()
  for (const type of patterns) await release(all.a, type)
  return all
}

describe('a change of the pattern', () => {
  test('goes past a failed event that no replica wants any more', async () => {
    const { a } = await replicas()
    const old = record(a.bus, { type: '*' }, fail)
    await send(a, 'refunded', 'placed')
    await old.handler.close()
    const narrow = record(a.bus, { type: 'placed' })
    await pass(7000)
    expect(narrow.got).toEqual([2])
  })

  test('makes an old replica wait for a new one, however long the log was quiet', async () => {
    const { a, b } = await replicas()
    const old = record(a.bus, { type: 'placed' })
    await pass(100)
    const wide = record(b.bus, { type: '*' })
    await send(a, 'placed')
    await pass(60_000, 1000)
    b.cut()
    await send(a, 'refunded', 'placed')
    await pass(8000)
    b.heal()
    await pass(3000)
    expect([[...old.got, ...wide.got].sort(), old.errors, wide.errors]).toEqual([[1, 2, 3], [], []])
  })

  test('is learned by an old replica that is busy', async () => {
    const { a, b } = await replicas()
    const old = record(a.bus, { type: 'placed', concurrency: 2 }, () => sleep(15_000))
    await send(a, 'placed')
    const wide = record(b.bus, { type: '*' })
    await pass(100)
    await send(a, 'refunded')
    await pass(20_000, 250)
    expect([old.got, wide.got, old.errors]).toEqual([[1], [2], []])
  })

  test('survives the restart of an old replica during the deploy', async () => {
    const { a, b } = await replicas()
    const wide = record(b.bus, { type: '*' })
    await pass(100)
    record(a.bus, { type: 'placed' })
    await pass(5000)
    b.cut()
    await send(a, 'refunded')
    await pass(1500)
    b.heal()
    await pass(2000)
    expect(wide.got).toEqual([1])
  })

  test('leaves a failed event to the replica that has its pattern', async () => {
    const { a, b } = await replicas()
    const old = record(a.bus, { type: 'placed' })
    await pass(100)
    const wide = record(b.bus, { type: '*' }, (_, { attempt = 0 }) => attempt < 8 && fail())
    await pass(100)
    await send(a, 'refunded')
    await pass(130_000, 500)
    expect([wide.got.length, old.errors, old.handler.position]).toEqual([8, [], 1])
  })

  test('to a narrower one costs one short pause, and no error', async () => {
    const { a } = await replicas()
    await record(a.bus, { type: '*' }).handler.close()
    await send(a, 'refunded', 'placed', 'refunded', 'placed')
    const narrow = record(a.bus, { type: 'placed' })
    await pass(4500)
    expect([narrow.got, narrow.errors]).toEqual([[2, 4], []])
  })
})

describe('a new pattern', () => {
  test.each([{ lacks: [] }, { lacks: ['amendState' as const] }])(
    'gets the events from its start on, over a slow link to a log that lacks $lacks',
    async ({ lacks }) => {
      const server = quickServer()
      const [a, b] = [await replicaOn(server), await replicaOn(server, { oneWayMs: 200, lacks })]
      const old = record(a.bus, { type: NARROW })
      await send(a, 'refunded')
      await pass(500)
      const wide = record(b.bus, { type: WIDE })
      await send(a, 'refunded', 'refunded')
      for (let n = 0; n < 20; n++) await send(a, 'placed')
      await pass(15_000)
      expect([[...old.got, ...wide.got].sort((x, y) => +x - +y), old.errors]).toEqual([range(2, 23), []])
    },
  )

  test('counts from the earlier of two starts, even if that one is listed later', async () => {
    const { a, b } = await afterReleases(NARROW)
    b.cut()
    const early = record(b.bus, { type: WIDE })
    await release(a, NARROW, 'refunded')
    expect(await release(a, WIDE, 'refunded')).toEqual([2])
    b.heal()
    await pass(1500)
    expect(early.got).toEqual([1])
  })

  test('makes nobody wait if it has missed no event, even if its replica is gone', async () => {
    const { a, b } = await replicas()
    const old = record(a.bus, { type: NARROW })
    await pass(100)
    b.cut()
    const { handler } = record(b.bus, { type: WIDE })
    void handler.close()
    await send(a, 'placed')
    b.heal()
    await send(a, 'placed')
    expect([old.got, (await settled(storedHandler(a.bus, 'mails').status()))?.position]).toEqual([[1, 2], 2])
  })

  test('does not get the types that an earlier release has dropped', async () => {
    const { a } = await afterReleases(WIDE)
    expect(await release(a, NARROW, 'refunded', 'placed')).toEqual([2])
    expect(await release(a, '*', 'refunded')).toEqual([3])
  })

  test('keeps its turn while a long call of the old replica runs', async () => {
    const { a, b } = await replicas()
    const order: number[] = []
    record(a.bus, { type: NARROW, concurrency: 2 }, ({ id }) => order.push(id) && id === 1 && sleep(8000))
    await send(a, 'placed')
    record(b.bus, { type: WIDE }, ({ id }) => order.push(id))
    await send(a, 'refunded', 'placed')
    await pass(11_000)
    expect(order).toEqual([1, 2, 3])
  })

  test('keeps the order while its failed call is retried', async () => {
    const { a, b } = await replicas()
    const order: number[] = []
    record(a.bus, { type: NARROW }, ({ id }) => order.push(id))
    await pass(100)
    record(b.bus, { type: WIDE }, ({ id }, { attempt = 0 }) =>
      id === 1 && attempt < 4 ? fail() : order.push(id),
    )
    await send(a, 'refunded', 'placed')
    await pass(15_000)
    expect(order).toEqual([1, 2])
  })

  test('is one of at most eight that a name lists', async () => {
    const { a } = await afterReleases(...range(1, 10).map((n) => `(placed|type${n})`))
    expect((await settled(storedHandler(a.bus, 'mails').status()))?.patterns).toHaveLength(8)
  })
})

describe('an old replica in a deploy that drops a type', () => {
  test('reports the events that were skipped while it did not respond', async () => {
    const { a, b } = await replicas()
    const wide = record(b.bus, { type: WIDE })
    await pass(100)
    b.cut()
    await release(a, NARROW, 'refunded')
    b.heal()
    await send(a, 'refunded')
    await pass(1500)
    expect([wide.got, codesOf(wide.errors)]).toEqual([[2], ['event_skipped']])
  })

  test('counts as a new release once its pattern has been dropped', async () => {
    const { a, b } = await afterReleases(WIDE)
    record(a.bus, { type: NARROW })
    for (let n = 0; n < 2; n++) {
      await send(a, 'refunded')
      await pass(5000)
      expect(await release(b, WIDE)).toEqual(n === 0 ? [] : [2])
    }
  })

  test('gets its types again once it has restarted, even if a new replica keeps running', async () => {
    const { a, b } = await afterReleases(WIDE)
    record(a.bus, { type: NARROW })
    await pass(100)
    await release(b, WIDE)
    await send(a, 'refunded', 'placed')
    await pass(5000)
    expect(await release(b, WIDE)).toEqual([1])
  })
})

describe('a rollback', () => {
  test.each(['release', 'seek', 'remove'])('holds the running backlog by itself, until a %s', async (end) => {
    const { a, server } = await afterReleases(NARROW, WIDE)
    await release(a, NARROW, 'refunded', 'placed')
    const holds = () => Array.from(server.stored?.states.values() ?? [], ({ lastEventId }) => lastEventId)
    expect(holds()).toEqual([0, 1])
    const mails = storedHandler(a.bus, 'mails')
    if (end === 'release') await release(a, WIDE)
    else await settled<unknown>(end === 'seek' ? mails.seek(2) : mails.remove())
    expect(holds()).toEqual(end === 'remove' ? [] : [2])
  })

  test.each([
    [NARROW, WIDE],
    [WIDE, NARROW, WIDE],
  ])('after %s, %s leaves the removed types to a repaired release', async (...patterns) => {
    const { a } = await afterReleases(...patterns)
    expect(await release(a, NARROW, 'refunded', 'placed', 'shipped', 'refunded')).toEqual([2])
    expect(await release(a, '*', 'shipped')).toEqual([1, 4, 5])
  })

  test('is recognized even if the earlier pattern has been dropped', async () => {
    const { a } = await afterReleases('placed')
    expect(await release(a, 'created', 'placed')).toEqual([])
    expect(await release(a, 'placed', 'created')).toEqual([])
    expect(await release(a, 'created')).toEqual([2])
  })

  test('that is undone gives the new replica its turn again', async () => {
    const { a, b, server } = await afterReleases(NARROW, WIDE)
    const old = record(a.bus, { type: NARROW })
    await send(a, 'refunded')
    await pass(5000)
    void b.bus.close()
    const wide = record((await replicaOn(server, { oneWayMs: 200 })).bus, { type: WIDE })
    for (let n = 0; n < 40; n++) await send(a, 'placed')
    expect([wide.got[0], old.errors]).toEqual([1, []])
  })

  test('gives those events up after a day, and reports that once', async () => {
    const { a } = await afterReleases(NARROW, WIDE)
    await release(a, NARROW, 'refunded')
    block(DAY_MS - 60_000)
    expect(await release(a, NARROW, 'placed')).toEqual([2])
    block(60_000)
    expect(await release(a, NARROW, 'refunded', 'placed')).toEqual([4, 'event_skipped'])
    expect(await release(a, WIDE)).toEqual([])
  })

  test('blocks a trim, and reports a forced one', async () => {
    const { a } = await afterReleases(NARROW, WIDE)
    await release(a, NARROW, 'refunded', 'placed')
    await expect(settled(a.bus.trim())).rejects.toMatchObject({ code: 'projection_behind' })
    await settled(a.bus.trim(2, { force: true }))
    expect(await release(a, NARROW, 'placed')).toEqual([3, 'event_skipped'])
  })

  async function withFailedRefund() {
    const { a } = await afterReleases(NARROW)
    const { handler } = record(a.bus, { type: WIDE }, fail)
    await send(a, 'refunded')
    await settled(handler.close())
    expect(await release(a, NARROW, 'placed')).toEqual([2])
    return a
  }

  test('keeps a failed event of a removed type for a repaired release', async () => {
    expect(await release(await withFailedRefund(), WIDE)).toEqual([1])
  })

  test('reports that event after a day', async () => {
    const a = await withFailedRefund()
    block(DAY_MS)
    expect(await release(a, NARROW)).toEqual(['event_skipped'])
    expect(await release(a, WIDE)).toEqual([])
  })

  test('is idle and caught up while that event waits', async () => {
    const a = await withFailedRefund()
    const { handler, done } = record(a.bus, { type: NARROW })
    await settled(done())
    a.requests.length = 0
    await pass(5000)
    expect([handler.position, a.requests.filter((name) => name !== 'sync')]).toEqual([2, []])
  })
})

test('a pinned state with cursors, failures and changes is read whole', async () => {
  const { a, server } = await replicas()
  await send(a, 'refunded', 'refunded', 'placed', 'placed', 'placed', 'shipped', 'shipped')
  const json = readFileSync(new URL('fixtures/state-v2.txt', import.meta.url), 'utf8').trim()
  server.stored?.states.set('handler:mails', { json, epoch: a.bus.epoch, lastEventId: 0 })
  expect(await settled(storedHandler(a.bus, 'mails').status())).toMatchObject({
    position: 0,
    pending: [
      { id: 1, attempts: 3, error: 'EPAY' },
      { id: 4, attempts: 1, error: undefined },
    ],
    patterns: [
      { pattern: { type: NARROW }, passedId: 6 },
      { pattern: { type: WIDE }, passedId: 1 },
      { pattern: { type: '*' }, passedId: 1 },
    ],
  })
  const { got } = record(a.bus, { type: '*' })
  await pass(11_000)
  expect(got).toEqual([1, 4, 2, 7])
})
