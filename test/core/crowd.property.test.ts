/** In a crowd, readers without a filter share their backlogs. Each must behave like a twin whose filter passes everything. */

import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { EventBus, type Frame, type SubscribeOptions, type Subscription } from '../../src/index.ts'
import { publish } from '../support/bus/bus.ts'
import { range } from '../support/bus/frames.ts'
import { closeKeepingQueue } from '../support/bus/tiny-budget.ts'
import { Watched } from '../support/garbage.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'

const USERS = 4
const user = fc.nat(USERS - 1)

const action = fc.oneof(
  { arbitrary: fc.record({ does: fc.constant('read'), user, count: fc.constantFrom(1, 3, 500) }), weight: 5 },
  { arbitrary: fc.record({ does: fc.constantFrom('wait', 'receive', 'batch'), user }), weight: 4 },
  fc.record({ does: fc.constantFrom('close', 'return', 'evict', 'join'), user }),
)
type Action = typeof action extends fc.Arbitrary<infer Value> ? Value : never

const steps = fc.array(
  fc.record({
    burst: fc.constantFrom(1, 2, 5, 40, 130, 200),
    /** Taken by a filter during the burst's last fan-out, which reaches the users later. */
    during: fc.option(action),
    after: fc.array(action, { maxLength: 4 }),
  }),
  { maxLength: 10, size: 'max' },
)

const options = fc.array(
  fc.constantFrom<SubscribeOptions>({}, {}, { onEvicted: 'resume' }, { maxQueued: 172 }, { maxQueued: 100 }),
  { minLength: USERS, maxLength: USERS },
)

function member(subscription: Subscription) {
  const frames: unknown[] = []
  const note = (frame: Frame | undefined) => frame && frames.push(frame.id ?? frame)
  function act({ does, ...rest }: Action) {
    if ('count' in rest) for (let left = rest.count; left > 0 && note(subscription.tryNext()); left--);
    if (does === 'wait') void subscription.next().then(({ value }) => note(value))
    if (does === 'receive')
      subscription.receive(
        ({ value }) => note(value),
        () => expect.unreachable(),
      )
    if (does === 'batch')
      void subscription
        .batches()
        .next()
        .then(({ value }) => value?.forEach(note))
    if (does === 'close') closeKeepingQueue(subscription)
    if (does === 'return') void subscription.return()
    if (does === 'evict') subscription.evict()
  }
  function state() {
    const { queued, position, lastDeliveredId, closed, evicted } = subscription
    return { frames, queued, position, lastDeliveredId, closed, evicted }
  }
  return { act, state }
}

it(
  'a reader in a crowd gets the frames and figures of one that shares nothing',
  { timeout: PROPERTY_TIMEOUT },
  () =>
    fc.assert(
      fc.asyncProperty(options, steps, async (options, steps) => {
        const bus = new EventBus({ ringSize: 400, onDiagnostic() {} })
        let pending: (() => void) | undefined
        // Only readers without a filter make a crowd.
        for (const _ of range(1, 40)) bus.subscribe({ maxQueued: Infinity })
        const join = (one: SubscribeOptions) =>
          [one, { ...one, filter: () => true }].map((given) => member(bus.subscribe(given)))
        const users = options.map(join)
        // After the users, so that both twins have the event when it acts.
        bus.subscribe({ filter: () => Boolean(pending?.()) })
        function act(action: Action) {
          if (action.does === 'join') bus.subscribe({ filter: () => false })
          for (const twin of users[action.user] ?? []) twin.act(action)
        }
        for (const { burst, during, after } of steps) {
          for (const n of range(1, burst)) {
            pending = during && n === burst ? () => act(during) : undefined
            bus.publish({ type: 'a' })
          }
          after.forEach(act)
          await new Promise(process.nextTick)
          for (const [own, twin] of users) expect(own?.state()).toEqual(twin?.state())
        }
        bus.close()
      }),
      runs(150),
    ),
)

it('a reader in a crowd gets an event once, although it reads before the fan-out has reached it', () => {
  const bus = new EventBus()
  const ids: unknown[] = []
  function readAll() {
    for (let frame = last.tryNext(); frame; frame = last.tryNext()) ids.push(frame.id)
  }
  bus.subscribe({
    filter({ id }) {
      if (id !== 3) return false
      readAll()
      last.receive(
        ({ value }) => ids.push(value?.id),
        () => expect.unreachable(),
      )
      return false
    },
  })
  const last = range(1, 40).reduce(() => bus.subscribe(), bus.subscribe())
  for (const _ of range(1, 5)) bus.publish({ type: 'a' })
  readAll()
  expect(ids).toEqual([1, 2, 3, 4, 5])
})

it.each([1, 2])(
  'a reader that joins a crowd during a fan-out gets none of the %d events that wait for theirs',
  (count) => {
    const bus = new EventBus()
    const late: Subscription[] = []
    for (const _ of range(1, 40)) bus.subscribe()
    bus.subscribe({
      filter({ id }) {
        if (id > 1) return false
        publish(bus, count)
        late.push(bus.subscribe())
        return false
      },
    })
    publish(bus, 2)
    expect(late.map((one) => [one.tryNext()?.id, one.tryNext()])).toEqual([[count + 2, undefined]])
  },
)

it('a crowd that has read its events and waits keeps none of them alive', async () => {
  const bus = new EventBus({ ringSize: 0 })
  const watched = new Watched()
  const crowd = range(1, 40).map(() => bus.subscribe())
  for (const _ of range(1, 3)) bus.publish({ type: 'a', data: watched.payload() })
  for (const subscription of crowd) for (const _ of range(1, 4)) void subscription.next()
  expect(await watched.alive()).toEqual([])
  bus.close()
})

it('a stalled reader in a crowd keeps few large events alive that it has read', async () => {
  const bus = new EventBus({ ringSize: 0 })
  const watched = new Watched()
  const crowd = range(1, 40).map(() => bus.subscribe())
  for (const _ of range(1, 20)) {
    bus.publish({ type: 'a', data: watched.payload(100_000) })
    for (const subscription of crowd) subscription.tryNext()
  }
  expect((await watched.alive()).length).toBeLessThan(3)
  bus.close()
})
