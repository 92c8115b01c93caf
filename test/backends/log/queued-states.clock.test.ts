/** Loads and saves of states that wait behind the requests of other buses. */

import { describe, expect, test } from 'vitest'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { range } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import { loadState, saveState } from '../../support/log/states.ts'
import { failure, holdReply, open, outcomeOf, settle, TICK, useFakeClock } from './scripted-log.ts'

useFakeClock()

type Room = Awaited<ReturnType<typeof open>>

const COUNT = { initial: 0, reduce: (count: number) => count + 1, storeAs: 'count' }
const TIMED_OUT = { error: { code: 'backend_unavailable' } }

/** A room, and a function that puts loads of another room in line. Each of its results replies to one. */
async function besideAnotherRoom() {
  const server = { failureDomain: {} }
  const other = await open({ timeoutMs: 0 }, undefined, server)
  const room = await open({ timeoutMs: 2000, ringSize: 100 }, undefined, server)
  const queue = (count: number) =>
    range(1, count).map(() => {
      const reply = holdReply(other.log.loadState)
      outcomeOf(loadState(other.bus, 'count'))
      return reply
    })
  return { ...room, queue }
}

async function replyEvery(ms: number, replies: (() => Promise<void>)[]) {
  for (const reply of replies) {
    await passWithTurns(ms)
    await reply()
  }
}

describe.each([
  ['loadState', ({ bus }: Room): Promise<unknown> => loadState(bus, 'count')],
  ['saveState', ({ bus }: Room) => saveState(bus, 'count', { data: 0, lastEventId: 0, epoch: bus.epoch })],
] as const)('%s', (method, send) => {
  test('fails one timeout after the last success ahead of it', async () => {
    const room = await besideAnotherRoom()
    const ahead = room.queue(3)
    holdReply(room.log[method])
    const outcome = outcomeOf(send(room))
    await replyEvery(1900, ahead)
    await passWithTurns(1999)
    expect(outcome).toEqual({})
    await passWithTurns(1)
    expect(outcome).toMatchObject(TIMED_OUT)
  })

  test('is not extended by requests behind its first try', async () => {
    const room = await besideAnotherRoom()
    const reply = holdReply(room.log[method])
    const outcome = outcomeOf(send(room))
    const behind = room.queue(2)
    holdReply(room.log[method])
    await reply(failure('rejected'))
    await replyEvery(1000, behind)
    expect(room.log[method]).toHaveBeenCalledTimes(2)
    expect(outcome).toMatchObject(TIMED_OUT)
  })
})

describe('a projection', () => {
  test('loads its state once behind a long queue', async () => {
    const { bus, log, queue } = await besideAnotherRoom()
    const replies = [...queue(5), holdReply(log.loadState)]
    const ready = outcomeOf(createProjection(bus, COUNT).ready)
    await replyEvery(1900, replies)
    expect(ready).toStrictEqual({ value: undefined })
    expect(log.loadState).toHaveBeenCalledOnce()
  })

  test('waits for its state for at most 60 s', async () => {
    const { bus, log, queue } = await besideAnotherRoom()
    const ahead = queue(40)
    holdReply(log.loadState)
    const ready = outcomeOf(createProjection(bus, COUNT).ready)
    await replyEvery(1500, ahead)
    expect(ready).toMatchObject({ error: { code: 'snapshot_timed_out' } })
  })

  test.each([
    ['before', 2],
    ['during', 4],
  ])('stores its last state if the bus closes %s the extra time of a save', async (_, seconds) => {
    const { bus, log, queue, real } = await besideAnotherRoom()
    await createProjection(bus, COUNT).ready
    await bus.publish(TICK)
    const ahead = queue(4)
    holdReply(log.saveState)
    await replyEvery(1000, ahead.splice(0, seconds))
    await bus.publish(TICK)
    const closed = outcomeOf(bus.close())
    await replyEvery(500, ahead)
    await settle()
    expect(closed).toStrictEqual({ value: undefined })
    expect(await real.loadState('count')).toMatchObject({ json: '2' })
  })
})
