/** Replays of many logs, whose pages together exceed the 32 MiB that a process keeps. */

import { beforeEach, expect, test, vi } from 'vitest'
import { complete, DONE, range, resync } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import { collect } from '../../support/garbage.ts'
import { open, QuietServer, readAll, settle } from './scripted-log.ts'

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
  return () => void vi.useRealTimers()
})

const MIB = 2 ** 20

/** Blanks count as JSON, and are quick to parse. */
const jsonOf = (length: number) => `${'{"v":1,"type":"tick","data":null'.padEnd(length - 1)}}`

/** A replay of a log whose events are all in one page. */
async function openReplay(count: number, json: string) {
  const server = new QuietServer(0, { pageSize: count })
  server.write(count, { json })
  const room = await open({}, server)
  return { ...room, replay: room.bus.subscribe({ lastEventId: 0 }) }
}

/** Fills the cache with the page of another log. */
async function displacePages(): Promise<void> {
  await readAll((await openReplay(1, jsonOf(32 * MIB - 200))).replay)
}

test.each(['open', 'closed', 'unused for a minute'])(
  'stalled replays together hold at most 32 MiB of logs that are %s',
  async (state) => {
    const json = jsonOf(1.7 * MIB)
    const stalled = []
    for (let n = 0; n < 10; n++) {
      const { bus, replay } = await openReplay(3, json)
      await replay.next()
      stalled.push({ replay, event: new WeakRef(replay.tryNext() as object) })
      if (state === 'closed') await bus.close()
      else if (state !== 'open') await passWithTurns(60_000)
    }
    await collect()
    expect(stalled.filter(({ event }) => event.deref())).toHaveLength(6)
  },
)

test('a replay keeps its page through a long stall and the close of its bus, while the cache has room', async () => {
  const { bus, replay } = await openReplay(3, jsonOf(100))
  await replay.next()
  await passWithTurns(60_000)
  await bus.close()
  expect(await readAll(replay)).toEqual([2, 3, complete(3, 3), DONE])
})

test('the page of a closed bus takes no room once its replay is over', async () => {
  const json = jsonOf(6 * MIB)
  const stalled = await openReplay(2, json)
  await stalled.replay.next()
  const closed = await openReplay(2, json)
  await closed.replay.next()
  await closed.bus.close()
  await readAll(closed.replay)
  await readAll((await openReplay(2, json)).replay)
  expect(await readAll(stalled.replay)).toEqual([2, complete(2, 2)])
  expect(stalled.log.read).toHaveBeenCalledOnce()
})

test('a replay that has lost its page reads smaller ones, which grow again', async () => {
  const { log, replay } = await openReplay(16, jsonOf(100))
  await replay.next()
  await displacePages()
  expect(await readAll(replay)).toEqual([...range(2, 16), complete(16, 16)])
  expect(log.read.mock.calls).toEqual([
    [0, 16],
    [1, 5],
    [5, 10],
    [10, 16],
  ])
})

test('a replay gets the event that it has waited for, even if its page is lost first', async () => {
  const { replay } = await openReplay(2, jsonOf(100))
  await settle()
  expect(replay.tryNext()).toBeUndefined()
  await settle()
  await displacePages()
  expect(replay.tryNext()?.id).toBe(1)
})

test('a stalled replay does not keep the event that it has waited for beyond its page', async () => {
  const { replay } = await openReplay(2, jsonOf(100))
  await settle()
  replay.tryNext()
  await settle()
  const event = new WeakRef(replay.tryNext() as object)
  await displacePages()
  await collect()
  expect([event.deref(), replay.tryNext()]).toEqual([undefined, undefined])
})

test('a gap that is longer than a small page costs no event after it', async () => {
  const { server, replay } = await openReplay(16, jsonOf(100))
  await replay.next()
  await displacePages()
  server.data.entries.splice(1, 10)
  expect(await readAll(replay)).toEqual([resync('ring_evicted', 1, 12), ...range(12, 16), complete(6, 16)])
})

test('a page above the limit is read once', async () => {
  const { log, replay } = await openReplay(3, jsonOf(11 * MIB))
  expect(await readAll(replay)).toEqual([1, 2, 3, complete(3, 3)])
  expect(log.read).toHaveBeenCalledOnce()
})
