/** Buses whose requests wait for each other, since they share connections. */

import { describe, expect, test, vi } from 'vitest'
import type { LogBusOptions } from '../../../src/backends/log/index.ts'
import { CheckQueue } from '../../../src/backends/log/requests/check-queue.ts'
import { range } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import { Watched } from '../../support/garbage.ts'
import { loadState, saveState } from '../../support/log/states.ts'
import {
  failure,
  holdReply,
  never,
  open,
  outcomeOf,
  QuietServer,
  settle,
  TICK,
  useFakeClock,
} from './scripted-log.ts'

useFakeClock()

type Room = Awaited<ReturnType<typeof open>>

const openRooms = (count: number, options: LogBusOptions, shared: object = { failureDomain: {} }) =>
  Promise.all(range(1, count).map(() => open(options, undefined, shared)))

/** Publishes in each room, in order. Each batch waits for its `reply`. */
async function publishInEach(rooms: Room[], data?: string) {
  const sent = rooms.map(({ bus, log }) => ({
    reply: holdReply(log.append),
    outcome: outcomeOf(bus.publish({ ...TICK, data })),
  }))
  await settle()
  return sent
}

async function replyEvery(ms: number, requests: { reply(): Promise<void> }[]): Promise<void> {
  for (const { reply } of requests) {
    await passWithTurns(ms)
    await reply()
  }
}

/** One letter for each call: succeeded, failed or pending. */
const lettersOf = (calls: { outcome: object }[]) =>
  calls.map(({ outcome }) => ('value' in outcome ? 's' : 'error' in outcome ? 'f' : 'p')).join('')

describe('a publish behind the batches of other buses', () => {
  const options = { timeoutMs: 1000 }

  test('fails one timeout after the last of them was stored', async () => {
    const sent = await publishInEach(await openRooms(4, options))
    await replyEvery(900, sent.slice(0, 2))
    await passWithTurns(999)
    expect(lettersOf(sent)).toBe('sspp')
    await passWithTurns(1)
    expect(lettersOf(sent)).toBe('ssff')
  })

  test('is not extended by later batches, nor failed by an earlier one that hangs', async () => {
    const sent = await publishInEach(await openRooms(5, options))
    await replyEvery(500, sent.slice(1, 2))
    await replyEvery(500, sent.slice(2, 3))
    expect(lettersOf(sent)).toBe('fsspp')
    await replyEvery(900, sent.slice(3))
    expect(lettersOf(sent)).toBe('fssss')
  })

  test('keeps its place when the reply to the previous batch comes after its announcement', async () => {
    const [room, ...others] = (await openRooms(3, options)) as [Room, ...Room[]]
    const [first, ...sent] = await publishInEach([room, ...others])
    sent.push(...(await publishInEach([room])))
    room.follower.onEntries(room.server.data.entries)
    await settle()
    await first?.reply()
    await replyEvery(900, sent)
    expect(lettersOf(sent)).toBe('sss')
  })

  test.each(['sync', 'read'] as const)('waits for the %s that finds its duplicate', async (method) => {
    const shared = { failureDomain: {} }
    const sent = await publishInEach(await openRooms(2, options, shared))
    const { bus, log } = await open(options, new QuietServer(1), {
      ...shared,
      appendWithKeys: async () => [1],
    })
    sent.push({
      reply: holdReply(log[method]),
      outcome: outcomeOf(bus.publish(TICK, { idempotencyKey: 'a' })),
    })
    await replyEvery(900, sent)
    expect(lettersOf(sent)).toBe('sss')
  })

  test('is not extended by batches that fail', async () => {
    const rooms = await openRooms(2, options)
    const sent = await publishInEach(rooms)
    rooms[0]?.log.append.mockImplementation(never)
    await passWithTurns(900)
    await sent[0]?.reply(failure('fatal'))
    await passWithTurns(100)
    expect(lettersOf(sent)).toBe('ff')
  })

  test.each([
    ['another timeoutMs', { timeoutMs: 5000 }, true],
    ['another server', options, false],
  ])('is not extended by a bus with %s', async (_, otherOptions, isShared) => {
    const shared = { failureDomain: {} }
    const others = await openRooms(1, otherOptions, isShared ? shared : { failureDomain: {} })
    const sent = await publishInEach([...others, ...(await openRooms(1, options, shared))])
    await replyEvery(900, sent.slice(0, 1))
    await passWithTurns(100)
    expect(lettersOf(sent)).toBe('sf')
  })

  test('is not extended once its own batch has failed, unlike the next one', async () => {
    const [refused, ...others] = (await openRooms(3, options)) as [Room, ...Room[]]
    refused.log.append.mockRejectedValueOnce(failure('rejected')).mockImplementationOnce(async (batch) => {
      await new Promise((resolve) => setTimeout(resolve, 2000))
      return refused.real.append(batch)
    })
    const first = { outcome: outcomeOf(refused.bus.publish(TICK)) }
    const sent = await publishInEach(others)
    await passWithTurns(100)
    await replyEvery(400, sent)
    await passWithTurns(100)
    expect(lettersOf([first, ...sent])).toBe('fss')

    await passWithTurns(2000)
    const next = await publishInEach([...others, refused])
    await replyEvery(900, next)
    expect(lettersOf(next)).toBe('sss')
  })

  test.each([
    [1, 'sssss'],
    [3, 'ssfff'],
  ])('after the common backlog has grown by %i batches: %s', async (batches, letters) => {
    const rooms = await openRooms(6, options)
    const sent = await publishInEach(rooms.slice(1))
    await replyEvery(900, sent.slice(0, 2))
    rooms[0]?.log.append.mockImplementation(never)
    for (const _ of range(1, batches * 500)) void rooms[0]?.bus.publish(TICK)
    await replyEvery(900, sent.slice(2))
    expect(lettersOf(sent)).toBe(letters)
  })

  test('is not extended again because others have timed out, while their batches are still in line', async () => {
    const rooms = await openRooms(7, options)
    const sent = await publishInEach(rooms.slice(0, 4))
    await replyEvery(900, sent.slice(0, 2))
    const large = await publishInEach(rooms.slice(4, 6), 'x'.repeat(900_000))
    await replyEvery(900, sent.slice(2, 3))
    await passWithTurns(100)
    const late = await publishInEach(rooms.slice(6))
    await replyEvery(900, sent.slice(3))
    await passWithTurns(100)
    expect(lettersOf([...large, ...late])).toBe('fff')
  })

  test('does not keep the limit of a burst that is over', async () => {
    const rooms = await openRooms(8, options)
    const sent = await publishInEach(rooms.slice(0, 2))
    await replyEvery(900, sent.slice(0, 1))
    await passWithTurns(800)
    // The common backlog is never empty.
    const between = await publishInEach(rooms.slice(2, 3))
    await sent[1]?.reply()
    const next = await publishInEach(rooms.slice(3), 'x'.repeat(900_000))
    await replyEvery(900, [...between, ...next])
    expect(lettersOf([...sent, ...between, ...next])).toBe('ssssssss')
  })

  test('waits for the sync that must deliver its batch, while that is behind them', async () => {
    const [room, ...others] = (await openRooms(4, options)) as [Room, ...Room[]]
    const [own, ...sent] = await publishInEach([room, ...others])
    const finishSync = holdReply(room.log.sync)
    room.follower.onChange()
    const ended = { outcome: outcomeOf(room.bus.end()) }
    await own?.reply()
    await replyEvery(900, [...sent, { reply: finishSync }])
    expect([lettersOf([ended]), room.reports]).toEqual(['s', []])
  })

  test('does not wait for a sync that hangs, however many later batches are stored', async () => {
    const [room, ...others] = (await openRooms(3, options)) as [Room, ...Room[]]
    room.log.sync.mockImplementation(never)
    const ended = { outcome: outcomeOf(room.bus.end()) }
    await settle()
    await replyEvery(500, await publishInEach(others))
    expect(lettersOf([ended])).toBe('f')
  })

  test('ends wait for each other to be read', async () => {
    const ends = (await openRooms(4, options)).map(({ bus, log }) => ({
      reply: holdReply(log.sync),
      outcome: outcomeOf(bus.end()),
    }))
    await replyEvery(900, ends)
    expect(lettersOf(ends)).toBe('ssss')
  })

  test('keeps neither its input nor its data in memory', async () => {
    const { bus, log } = await open()
    log.append.mockImplementation(never)
    const watched = new Watched()
    void bus.publish({ ...TICK, data: watched.payload() })
    expect(await watched.alive()).toEqual([])
  })
})

describe('a sync behind the requests of other buses', () => {
  const changesOf = (rooms: Room[]) => rooms.map(({ reports }) => reports.length).join('')

  async function syncInEach(rooms: Room[]) {
    const sent = rooms.map(({ log }) => ({ reply: holdReply(log.sync) }))
    for (const { follower } of rooms) follower.onChange()
    await settle()
    return sent
  }

  test('is an outage only 10 s after the last of them has succeeded', async () => {
    const rooms = await openRooms(4, {})
    await replyEvery(9000, (await syncInEach(rooms)).slice(0, 3))
    await passWithTurns(9999)
    expect(changesOf(rooms)).toBe('0000')
    await passWithTurns(1)
    expect(changesOf(rooms)).toBe('0001')
  })

  test('is an outage although later ones succeed', async () => {
    const rooms = await openRooms(3, {})
    await replyEvery(5000, (await syncInEach(rooms)).slice(1))
    expect(changesOf(rooms)).toBe('100')
  })

  test('is an outage if its last attempt failed', async () => {
    const [room, ...others] = (await openRooms(3, {})) as [Room, ...Room[]]
    const sent = await syncInEach(others)
    room.log.sync.mockRejectedValueOnce(failure('rejected')).mockImplementation(never)
    room.follower.onChange()
    await passWithTurns(100)
    await replyEvery(5000, sent)
    expect(changesOf([room])).toBe('1')
  })

  test.each(['loadState', 'saveState', 'read'] as const)('is no outage behind %s', async (method) => {
    const [room, other] = (await openRooms(2, { timeoutMs: 0, ringSize: 5 })) as [Room, Room]
    const { bus, log, server, follower } = other
    server.write(3)
    await bus.catchUp()
    const reply = holdReply(log[method])
    if (method === 'loadState') void loadState(bus, 'sum')
    else if (method === 'saveState') void saveState(bus, 'sum', { data: 0, lastEventId: 0, epoch: bus.epoch })
    else {
      server.write()
      follower.onChange()
    }
    await settle()
    await replyEvery(9000, [{ reply }, ...(await syncInEach([room]))])
    expect(changesOf([room])).toBe('0')
  })

  test('is no outage for the checks that wait for its turn', async () => {
    const shared = { failureDomain: {}, checkQueue: new CheckQueue(1) }
    const rooms = await openRooms(3, {}, shared)
    const checked = await openRooms(2, { checkIntervalMs: 1000 }, shared)
    const sent = await syncInEach(rooms)
    for (const { bus, log } of checked) {
      sent.push({ reply: holdReply(log.sync) })
      bus.subscribe()
    }
    await replyEvery(9000, sent)
    expect(changesOf(checked)).toBe('00')
  })

  test('is timed by a fake clock that was installed after earlier requests', async () => {
    const shared = { failureDomain: {} }
    await passWithTurns(5000)
    const rooms = await openRooms(1, {}, shared)
    vi.useRealTimers()
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
    await syncInEach(rooms)
    await passWithTurns(10_000)
    expect(changesOf(rooms)).toBe('1')
  })
})
