import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { connectBus, connectChannels, type SseStream } from '../../../src/client/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import type { BusEvent, Frame } from '../../../src/index.ts'
import { assertReplayInvariants, faultPlans, faultyFetch } from '../../../src/testing/index.ts'
import { parseCursor } from '../../../src/wire/last-event-id/index.ts'
import { pass } from '../../support/clock.ts'
import { buffering, ChannelSite, type Handler } from '../../support/http/channels.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

/** Each room is served in another way. */
const ROOMS = ['plain', 'filtered', 'with a snapshot', 'resolved late'] as const
const isEven = ({ id }: BusEvent) => id % 2 === 0
const counter = { initial: 0, reduce: (count: number) => count + 1 }

const room = fc.constantFrom(...ROOMS)
const step = fc.oneof(
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('join'), room }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('leave'), reader: fc.nat() }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('read'), reader: fc.nat(), count: fc.nat(20) }) },
  { weight: 5, arbitrary: fc.record({ kind: fc.constant('publish'), room, count: fc.nat(24) }) },
  // More than a channel buffers for its reader.
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('flood'), room }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('disconnect') }) },
  {
    weight: 5,
    arbitrary: fc.record({ kind: fc.constant('wait'), ms: fc.constantFrom(0, 5, 20, 300, 9000) }),
  },
)
const scenario = fc.record({
  steps: fc.array(step, { maxLength: 30, size: 'max' }),
  faults: faultPlans(),
  endsAtOnce: fc.boolean(),
  ringSize: fc.constantFrom(1, 8, 1000),
  maxQueued: fc.integer({ min: 1, max: 16 }),
})

const LARGE = 'é'.repeat(600_000)

class Reader {
  readonly frames: Frame[] = []
  isDone = false
  readonly room: string
  readonly stream: SseStream<Frame>

  constructor(room: string, stream: SseStream<Frame>) {
    this.room = room
    this.stream = stream
  }

  async read(count: number): Promise<void> {
    for (let n = 0; n < count && !this.isDone; n++) {
      const { value } = await this.stream.next()
      if (value) this.frames.push(value)
      else this.isDone = true
    }
  }
}

const PATHS: Record<string, (handler: Handler) => Handler> = {
  'a stream': (handler) => handler,
  'a proxy that buffers whole responses': (handler) => buffering(handler),
}

test.each(Object.keys(PATHS))(
  'any interleaving of join, leave, publish, overflow and disconnect keeps the invariants over %s',
  { timeout: 4 * PROPERTY_TIMEOUT },
  (path) =>
    fc.assert(
      fc.asyncProperty(scenario, async ({ steps, faults, endsAtOnce, ...busOptions }) => {
        const site = new ChannelSite(busOptions)
        const snapshot = createProjection(site.rooms.get('with a snapshot'), counter)
        site.resolve = (name) => {
          const bus = site.rooms.get(name)
          if (name === 'resolved late') return new Promise((resolve) => setTimeout(resolve, 30, { bus }))
          return name === 'filtered'
            ? { bus, filter: isEven }
            : name === 'plain'
              ? { bus }
              : { bus, snapshot }
        }
        let connection = new AbortController()
        site.options = { signal: connection.signal }
        const fetch = faultyFetch(PATHS[path]?.(site.handle) as Handler, faults)
        // A stall may split the opening before it has stated the heartbeat interval.
        const events = connectChannels('/events', { fetch, idleTimeoutMs: 20_000 })
        const published = new Map<string, BusEvent[]>(ROOMS.map((name) => [name, []]))
        const publish = (name: string, count: number, data: unknown) => {
          for (let n = 0; n < count; n++) {
            published.get(name)?.push(site.rooms.get(name).publish({ type: 'channel', data }) as BusEvent)
          }
        }
        const readers: Reader[] = []
        const leavers: Reader[] = []

        try {
          for (const step of steps) {
            const at = 'reader' in step ? step.reader % readers.length : 0
            if (step.kind === 'join') {
              readers.push(new Reader(step.room, connectBus(events.channel(step.room), { lastEventId: 0 })))
            } else if (step.kind === 'leave') {
              readers[at]?.stream.close()
              leavers.push(...readers.splice(at, 1))
            } else if (step.kind === 'read') void readers[at]?.read(step.count)
            else if (step.kind === 'publish') publish(step.room, step.count, 'é\n🙂')
            else if (step.kind === 'flood') publish(step.room, 6, LARGE)
            else if (step.kind === 'wait') await pass(step.ms)
            else {
              connection.abort()
              connection = new AbortController()
              site.options = { signal: connection.signal }
            }
          }
          for (const reader of readers) void reader.read(Infinity)
          if (!endsAtOnce) {
            const hasCaughtUp = ({ frames }: Reader) => frames.some(({ type }) => type === 'replay_complete')
            for (let turn = 0; turn < 100 && !readers.every(hasCaughtUp); turn++) await pass(10_000)
            expect(readers.filter((reader) => !hasCaughtUp(reader))).toEqual([])
          }
          for (const name of ROOMS) site.rooms.get(name).end()
          await pass(0)
          for (let turn = 0; turn < 100 && !readers.every(({ isDone }) => isDone); turn++) await pass(10_000)

          const check = ({ frames, room }: Reader, lastId = Infinity) =>
            assertReplayInvariants(frames, {
              published: published.get(room)?.slice(0, lastId) as BusEvent[],
              filter: room === 'filtered' ? isEven : undefined,
              state: counter,
            })
          for (const reader of readers) {
            expect(reader.isDone).toBe(true)
            check(reader)
            const types = reader.frames.map(({ type }) => type)
            // A gap must have a reason.
            const mayHaveGap = (published.get(reader.room)?.length as number) > busOptions.ringSize
            if (!mayHaveGap) expect(types).not.toContain('state_resync_required')
          }
          for (const reader of leavers) {
            // Its cursor moves only with the snapshot that it did not wait for.
            while ((reader.frames.at(-1)?.data as { snapshot?: true } | undefined)?.snapshot)
              reader.frames.pop()
            check(reader, parseCursor(reader.stream.cursor)?.id)
          }
          expect(site.rooms.stats().subscribers).toBe(0)
        } finally {
          events.close()
          await site.rooms.close({ drain: false })
        }
      }),
      runs(60),
    ),
)
