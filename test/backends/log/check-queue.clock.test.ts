import { describe, expect, test, vi } from 'vitest'
import { CheckQueue } from '../../../src/backends/log/requests/check-queue.ts'
import { range } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import { holdReply, open, settle, TICK, useFakeClock } from './scripted-log.ts'

useFakeClock()

/** Three followed buses, whose next syncs wait for `reply`. */
async function rooms(checkIntervalMs = 1000, otherRequests = 0) {
  const checkQueue = new CheckQueue(1, () => otherRequests)
  async function room() {
    const opened = await open({ checkIntervalMs }, undefined, { checkQueue })
    opened.bus.subscribe()
    return { ...opened, reply: holdReply(opened.log.sync) }
  }
  const all = [await room(), await room(), await room()] as const
  return { all, syncs: () => all.map(({ log }) => log.sync.mock.calls.length) }
}

describe('checks that share one connection', () => {
  test('go one at a time, and do not pile up', async () => {
    const { all, syncs } = await rooms()
    await passWithTurns(5000)
    expect(syncs()).toEqual([1, 0, 0])
    await all[0].reply()
    expect(syncs()).toEqual([1, 1, 0])
    for (const { reply } of all) await reply()
    expect(syncs()).toEqual([2, 1, 1])
  })

  test('keep their turn until they have read what they found', async () => {
    const { all, syncs } = await rooms()
    all[0].server.write()
    const finishRead = holdReply(all[0].log.read)
    await passWithTurns(1000)
    await all[0].reply()
    expect(syncs()).toEqual([1, 0, 0])
    await finishRead()
    expect(syncs()).toEqual([1, 1, 0])
  })

  test('are passed and replaced by an announced change', async () => {
    const { all, syncs } = await rooms()
    await passWithTurns(1000)
    all[2].follower.onChange()
    await settle()
    expect(syncs()).toEqual([1, 0, 1])
    for (const { reply } of all) await reply()
    expect(syncs()).toEqual([1, 1, 1])
  })

  test('include the catch-up after a reconnect, unless a publish waits for it', async () => {
    const { all, syncs } = await rooms(Infinity)
    for (const { follower } of all) follower.onUnavailable(new Error('down'))
    const published = all[2].bus.publish(TICK)
    await settle()
    for (const { follower } of all) follower.onAvailable()
    await all[2].reply()
    expect(syncs()).toEqual([1, 0, 1])
    expect(await published).toMatchObject({ id: 1 })
  })

  test.each([
    ['get more turns beside busy buses after a reconnect', true, [1, 1]],
    ['still go one at a time beside busy buses otherwise', false, [1, 0]],
  ])('%s', async (_, reconnects, expected) => {
    const { all, syncs } = await rooms(1000, 10)
    for (const { follower } of reconnects ? all : []) {
      follower.onUnavailable(new Error('down'))
      follower.onAvailable()
    }
    await passWithTurns(1000)
    await all[0].reply()
    expect(syncs().slice(1)).toEqual(expected)
  })

  test('get more turns beside busy buses after the backend was silent', async () => {
    const { all, syncs } = await rooms(1000, 10)
    await passWithTurns(11_000)
    await all[0].reply()
    expect(syncs().slice(1)).toEqual([1, 1])
  })

  test('get at most eight turns after a reconnect, however many other requests wait', async () => {
    const checkQueue = new CheckQueue(1, () => 1000)
    const all = await Promise.all(range(1, 12).map(() => open({}, undefined, { checkQueue })))
    const replies = all.map(({ log }) => holdReply(log.sync))
    for (const { follower } of all) {
      follower.onUnavailable(new Error('down'))
      follower.onAvailable()
    }
    await settle()
    await replies[0]?.()
    expect(all.filter(({ log }) => log.sync.mock.calls.length > 0)).toHaveLength(1 + 8)
  })

  test('report no outage after one synchronous step of a fake clock', async () => {
    const { all } = await rooms()
    vi.advanceTimersByTime(12_000)
    for (const { reply } of all) await reply()
    expect(all.flatMap(({ reports }) => reports)).toEqual([])
  })

  test('report no outage while they move, however long they wait', async () => {
    const { all } = await rooms()
    for (const { reply } of all) {
      await passWithTurns(9000)
      await reply()
    }
    expect(all.flatMap(({ reports }) => reports)).toEqual([])
  })

  test('report a silent backend to every bus, and its recovery', async () => {
    const { all } = await rooms()
    const reported = () => all.map(({ reports }) => reports.map(({ type }) => type))
    await passWithTurns(11_000)
    expect(reported()).toEqual(range(1, 3).map(() => ['backend_unavailable']))
    for (const { reply } of all) await reply()
    expect(reported()).toEqual(range(1, 3).map(() => ['backend_unavailable', 'backend_available']))
  })
})
