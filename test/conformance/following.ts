import { getEventListeners } from 'node:events'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { type BusEvent, type BusFollower, type FollowedItem, followBus } from '../../src/index.ts'
import { assertReplayInvariants } from '../../src/testing/index.ts'
import { DONE, range } from '../support/bus/frames.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { nextFrame, publish, publishEvent, Reports, type World } from './world.ts'

/** An event as its ID, and a control frame as its type and the ID of its cursor. */
async function take(follower: BusFollower, count: number) {
  const items: (number | string)[] = []
  while (items.length < count && items.at(-1) !== DONE) {
    const item = await nextFrame(follower)
    items.push(item ? (item.frame.id ?? `${item.frame.type} at ${item.cursor.split(':')[1]}`) : DONE)
  }
  return items
}

const step = fc.oneof(
  fc.record({ kind: fc.constant('publish'), count: fc.nat(12) }),
  // `lost` items were on their way to the client when it disconnected.
  fc.record({ kind: fc.constant('read'), count: fc.nat(12), lost: fc.option(fc.nat(3)) }),
)

export function following({ open, busWith }: World): void {
  it(
    'a client that resumes from any item gets every event once, or hears of the gap',
    { timeout: PROPERTY_TIMEOUT },
    () =>
      fc.assert(
        fc.asyncProperty(
          fc.array(step, { maxLength: 12 }),
          fc.record({ ringSize: fc.constantFrom(4, 1000), maxQueued: fc.integer({ min: 1, max: 4 }) }),
          fc.constantFrom(undefined, ({ id }: BusEvent) => id % 3 === 0),
          async (steps, options, filter) => {
            const { bus, another, close } = await open(options)
            const nodes = [bus, (await another?.()) ?? bus]
            const published: BusEvent[] = []
            let follower = followBus(bus, { filter })
            const received = [(await nextFrame(follower)) as FollowedItem]
            const isCaughtUp = () => {
              const lastId = published.filter(filter ?? Boolean).at(-1)?.id ?? 0
              return Number(received.at(-1)?.cursor.split(':')[1]) >= lastId
            }
            for (const [at, step] of steps.entries()) {
              for (let n = 0; n < step.count; n++) {
                if (step.kind === 'publish')
                  published.push(await publishEvent(bus, { type: 'tick', data: n }))
                else if (!isCaughtUp()) received.push((await nextFrame(follower)) as FollowedItem)
              }
              if (step.kind === 'publish' || step.lost === null) continue
              const lost = range(1, step.lost).map(() => follower.next())
              await Promise.all([...lost, follower.return()])
              follower = followBus(nodes[at % 2] ?? bus, { cursor: received.at(-1)?.cursor, filter })
            }
            await bus.end()
            for await (const item of follower) received.push(item)

            const frames = received.map(({ frame }) => frame).filter(({ type }) => type !== 'replay_complete')
            assertReplayInvariants(frames, { published, filter })
            if (published.length <= options.ringSize)
              expect(frames).toEqual(published.filter(filter ?? Boolean))
            expect(nodes.map((node) => node.subscriberCount)).toEqual([0, 0])
            await close()
          },
        ),
        runs(20),
      ),
  )

  it.each([undefined, null, ''])(
    'a new reader with the cursor %j can resume before its first event',
    async (cursor) => {
      const bus = await busWith(2)
      const first = followBus(bus, { cursor })
      await publish(bus, 1)
      const opening = await nextFrame(first)
      expect(opening).toMatchObject({ cursor: `${bus.epoch}:2`, frame: { type: 'replay_complete' } })
      expect(await take(first, 1)).toEqual([3])
      expect(await take(followBus(bus, { cursor: opening?.cursor }), 2)).toEqual([3, 'replay_complete at 3'])
    },
  )

  it('from applies to a new reader only', async () => {
    const bus = await busWith(3)
    expect(await take(followBus(bus, { from: { last: 2 } }), 3)).toEqual([2, 3, 'replay_complete at 3'])
    const resumed = followBus(bus, { from: 'earliest', cursor: `${bus.epoch}:2` })
    expect(await take(resumed, 2)).toEqual([3, 'replay_complete at 3'])
  })

  it('a burst of 1,000 arrives whole, without warnings', async () => {
    const { bus } = await open()
    const follower = followBus(bus)
    await Promise.all(range(1, 1000).map((data) => bus.publish({ type: 'tick', data })))
    expect(await take(follower, 1001)).toEqual(['replay_complete at 0', ...range(1, 1000)])
  })

  it('a gap and another epoch are reported once, with a cursor after them', async () => {
    const bus = await busWith(5, { ringSize: 2 })
    for (const cursor of [`${bus.epoch}:1`, 'other:9']) {
      const resync = await nextFrame(followBus(bus, { cursor }))
      expect(resync).toMatchObject({ cursor: `${bus.epoch}:3`, frame: { type: 'state_resync_required' } })
    }
    expect(await take(followBus(bus, { cursor: `${bus.epoch}:3` }), 3)).toEqual([
      4,
      5,
      'replay_complete at 5',
    ])
  })

  it.each(['nonsense', 'a:b', '-1', 7, {}])(
    'the malformed cursor %j is reported to both sides',
    async (cursor) => {
      const reports = new Reports()
      const bus = await busWith(2, reports)
      const follower = followBus(bus, { cursor: cursor as string, from: 'earliest' })
      await publish(bus, 1)
      expect(await nextFrame(follower)).toMatchObject({
        cursor: `${bus.epoch}:2`,
        frame: { type: 'state_resync_required', data: { reason: 'invalid_cursor' } },
      })
      expect(await take(follower, 1)).toEqual([3])
      expect(await reports.first('invalid_last_event_id')).toMatchObject([{ value: `${cursor}` }])
    },
  )

  it('overlapping reads get the cursors of their own frames', async () => {
    const bus = await busWith(1)
    const follower = followBus(bus, { cursor: `${bus.epoch}:1` })
    expect(await take(followBus(bus, { cursor: '1' }), 1)).toEqual(['replay_complete at 1'])
    await publish(bus, 2)
    const reads = await Promise.all(range(1, 3).map(() => follower.next()))
    expect(reads.map(({ value }) => value?.cursor)).toEqual(range(1, 3).map((id) => `${bus.epoch}:${id}`))
  })

  it('completes after the last event of an ended bus, even if that is closed next', async () => {
    const { bus } = await open()
    const follower = followBus(bus)
    await publish(bus, 1)
    await bus.end()
    expect(await take(followBus(bus), 9)).toEqual(['replay_complete at 1', DONE])
    expect(await take(followBus(bus, { cursor: '0' }), 9)).toEqual([1, 'replay_complete at 1', DONE])
    await bus.close()
    expect(await take(follower, 9)).toEqual(['replay_complete at 0', 1, DONE])
  })

  it('rejects once if the bus closes, after the queued events', async () => {
    const { bus } = await open()
    const [waiting, behind] = [followBus(bus, { filter: () => false }), followBus(bus)]
    await waiting.next()
    const rejection = waiting.next().catch((error) => error)
    await publish(bus, 1)
    await bus.close()
    expect(await rejection).toMatchObject({ code: 'bus_closed' })
    expect(await take(behind, 2)).toEqual(['replay_complete at 0', 1])
    for (const follower of [behind, followBus(bus), followBus(bus, { cursor: '0' })]) {
      await expect(follower.next()).rejects.toMatchObject({ code: 'bus_closed' })
      expect(await take(follower, 1)).toEqual([DONE])
    }
  })

  it('rejects if closing an ended bus discards its unread events', async () => {
    const { bus } = await open()
    const follower = followBus(bus)
    await publish(bus, 1)
    await bus.end()
    await bus.close({ drain: false })
    await expect(take(follower, 9)).rejects.toMatchObject({ code: 'bus_closed' })
  })

  it.each(['return', 'throw', 'abort'] as const)('%s releases it at once, read or not', async (how) => {
    const { bus } = await open()
    const controller = new AbortController()
    const { signal } = controller
    const [unread, waiting] = [followBus(bus, { signal }), followBus(bus, { signal })]
    await waiting.next()
    const pending = waiting.next()
    expect(bus.subscriberCount).toBe(2)
    if (how === 'abort') controller.abort()
    else for (const follower of [unread, waiting]) follower[how]().catch(() => {})
    expect([bus.subscriberCount, getEventListeners(signal, 'abort')]).toEqual([0, []])
    await bus.close()
    expect([(await pending).done, (await unread.next()).done]).toEqual([true, true])
  })

  it('yields nothing with an aborted signal', async () => {
    const { bus } = await open()
    expect(await take(followBus(bus, { signal: AbortSignal.abort() }), 1)).toEqual([DONE])
  })

  it('refuses bad arguments and too many subscribers, and registers nobody', async () => {
    const { bus } = await open({ maxSubscribers: 1 })
    const refusal = (code: string) => expect.objectContaining({ code })
    for (const options of [
      null,
      'a:1',
      { lastEventId: 'a:1' },
      { filter: 1 },
      { signal: {} },
      { from: 1 },
      { from: 1, cursor: '0' },
    ]) {
      expect(() => followBus(bus, options as never)).toThrow(refusal('invalid_argument'))
    }
    expect(() => followBus(Promise.resolve(bus) as never)).toThrow(refusal('invalid_argument'))
    followBus(bus)
    expect(() => followBus(bus)).toThrow(refusal('subscriber_limit_exceeded'))
  })
}
