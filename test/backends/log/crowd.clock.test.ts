import { expect, test, vi } from 'vitest'
import type { LogBus } from '../../../src/backends/log/index.ts'
import { complete, EPOCH, range } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import { collect } from '../../support/garbage.ts'
import {
  failAll,
  failure,
  follow,
  holdReply,
  open,
  QuietServer,
  readAll,
  settle,
  TICK,
  useFakeClock,
} from './scripted-log.ts'

useFakeClock()

const idsOf = (frames: unknown[]) => frames.filter((frame) => typeof frame === 'number')

test.each(['together', 'in turn'])(
  'replays from scattered cursors read each event once: %s',
  async (order) => {
    const { bus, log } = await open({}, new QuietServer(200))
    const replays = new Map<number, unknown[]>()
    for (const cursor of [120, 199, 7, 130, 60, 0, 7, 59]) {
      replays.set(cursor, follow(bus.subscribe({ lastEventId: cursor })))
      if (order === 'in turn') await settle()
    }
    await settle()
    for (const [cursor, frames] of replays)
      expect(frames).toEqual([...range(cursor + 1, 200), complete(200 - cursor, 200)])
    expect(log.read.mock.settledResults.flatMap(({ value }) => value)).toHaveLength(200)
  },
)

test('a bus reads one page at a time, and a subscriber that leaves does not take it along', async () => {
  const { bus, log } = await open({}, new QuietServer(200))
  const release = holdReply(log.read)
  const leaving = new AbortController()
  await readAll(bus.subscribe({ lastEventId: 0, signal: leaving.signal }))
  const replays = await Promise.all([0, 100].map((lastEventId) => readAll(bus.subscribe({ lastEventId }))))
  leaving.abort()
  expect(log.read).toHaveBeenCalledTimes(1)
  await release()
  expect(replays.map(idsOf)).toEqual([range(1, 200), range(101, 200)])
})

test.each([20, 51, 120])(
  'a trim before event %i applies to a page in flight, and to cached ones',
  async (firstId) => {
    const { bus, log, server } = await open({}, new QuietServer(200))
    const release = holdReply(log.read)
    const frames = await readAll(bus.subscribe({ lastEventId: 0 }))
    server.trimTo(firstId)
    await bus.catchUp()
    await release()
    expect(idsOf(frames)).toEqual(range(firstId, 200))
    server.trimTo(firstId + 10)
    expect(idsOf(await readAll(bus.subscribe({ lastEventId: 0 })))).toEqual(range(firstId + 10, 200))
  },
)

test('the pages of a replaced log are not served', async () => {
  const { bus, server } = await open({}, new QuietServer(10))
  const before = bus.subscribe({ lastEventId: 0 })
  await before.next()
  await before.return()
  server.replace(`${EPOCH}2`)
  server.write(1100, { json: '{"v":1,"type":"new","data":null}' })
  await bus.catchUp()
  expect((await bus.subscribe({ lastEventId: 0 }).next()).value).toMatchObject({ id: 1, type: 'new' })
})

test('pages count toward the 32 MiB of the cache with the length of their JSON', async () => {
  const server = new QuietServer()
  server.write(3, { json: '{"v":1,"type":"tick","data":null}'.padEnd(11 * 2 ** 20) })
  const { bus, log } = await open({}, server)
  for (let n = 0; n < 2; n++)
    expect(idsOf(await readAll(bus.subscribe({ lastEventId: 0 })))).toEqual([1, 2, 3])
  expect(log.read).toHaveBeenCalledTimes(2)
})

/** Replays event 2, and leaves. */
async function replayOne(bus: LogBus): Promise<WeakRef<object>> {
  const replay = bus.subscribe({ lastEventId: 1 })
  const event = new WeakRef((await replay.next()).value as object)
  await replay.return()
  return event
}

test('a page is freed by a trim, a new epoch, close, or 30 seconds without use', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
  const replayed = async () => {
    const node = await open({}, new QuietServer(3))
    return { ...node, event: await replayOne(node.bus) }
  }
  const unused = await replayed()
  await passWithTurns(10_000)
  const [kept, trimmed, replaced, closed] = await Promise.all([
    replayed(),
    replayed(),
    replayed(),
    replayed(),
  ])
  trimmed.server.trimTo(3)
  replaced.server.replace('other')
  await Promise.all([trimmed.bus.catchUp(), replaced.bus.catchUp(), closed.bus.close()])
  await passWithTurns(21_000)
  await collect()
  const isAlive = [kept, unused, trimmed, replaced, closed].map(({ event }) => event.deref() !== undefined)
  expect(isAlive).toEqual([true, false, false, false, false])
})

test('expired events leave memory, also while the log cannot be reached', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
  const { bus, log } = await open({ maxAgeMs: 5000 }, new QuietServer(3))
  const events = [await replayOne(bus), new WeakRef((await bus.publish(TICK)) as object)]
  failAll(log.sync, failure('rejected'))
  await passWithTurns(6000)
  await collect()
  expect(events.map((event) => event.deref())).toEqual([undefined, undefined])
})
