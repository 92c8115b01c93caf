import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { assertReplayInvariants, type ReceivedFrame, type ReplayOptions } from '../../src/testing/index.ts'
import { range } from '../support/bus/frames.ts'
import { counter } from './subjects.ts'

const event = (id: number, data: unknown = id) => ({ id, v: 1 as const, type: 'tick', data })
const events = (count: number) => range(1, count).map((id) => event(id))
const resync = (lastDeliveredId: number, earliestAvailableId: number, more = {}) => ({
  type: 'state_resync_required',
  data: { reason: 'ring_evicted', lastDeliveredId, earliestAvailableId, epoch: 'a', ...more },
})
const reset = (epoch: string) => resync(2, 1, { reason: 'epoch_reset', epoch })
const snapshot = (data: number, id?: number) => ({ id, type: 'snapshot', data })

type Frames = (number | ReceivedFrame)[]

function verdict(frames: Frames, options: Partial<ReplayOptions> = {}) {
  try {
    assertReplayInvariants(
      frames.map((frame) => (typeof frame === 'number' ? event(frame) : frame)),
      { published: events(4), ...options },
    )
    return 'ok'
  } catch (error) {
    return (error as { code?: string }).code ?? `${error}`
  }
}

test('without control frames, only the published sequence itself passes', async () => {
  const property = fc.property(fc.array(fc.integer({ min: 1, max: 3 }), { maxLength: 4 }), (ids) => {
    expect(verdict(ids, { published: events(3) }) === 'ok').toBe(`${ids}` === '1,2,3')
  })
  await fc.assert(property, { seed: 1, numRuns: 1000 })
})

const even = { filter: ({ id }: { id: number }) => id % 2 === 0 }
const restarted = { published: [...events(2), event(1, 'new')] }
const epochs = {
  published: new Map([
    ['a', events(2)],
    ['b', events(3)],
    ['c', [event(1, 'new')]],
  ]),
}

test.each<[string, Frames, Partial<ReplayOptions>?]>([
  ['ok', [1, { type: 'replay_complete' }, 2, 3, 4]],
  ['duplicate', [1, 2, 2, 3, 4]],
  ['out_of_order', [1, 3, 2, 4]],
  ['silent_gap', [1, 3, 4]],
  ['incomplete', [1, 2, 3]],
  ['altered', [1, event(2, 'other'), 3, 4]],
  ['altered', [1, 2, 3, 4, 5]],
  ['altered', [{ id: 1, type: 'replay_complete' }]],
  ['ok', [3, 4], { after: 2 }],
  ['duplicate', [2, 3, 4], { after: 2 }],
  ['ok', [1, resync(1, 4), 4]],
  ['ok', [1, resync(1, 5)]],
  ['silent_gap', [1, resync(1, 3), 4]],
  ['silent_gap', [1, resync(2, 4), 4]],
  ['duplicate', [1, 2, resync(0, 2), 2, 3, 4]],
  ['ok', [resync(0, 1, { reason: 'invalid_cursor' }), 4]],
  ['ok', [2, 4], even],
  ['silent_gap', [4], even],
  ['altered', [2, 3, 4], even],
  ['ok', [1, 2, snapshot(1), 2, 3, 4], { state: counter }],
  ['altered', [snapshot(1), 3, 4], { state: counter }],
  ['altered', [snapshot(3)], { state: counter }],
  ['silent_gap', [snapshot(1, 1), 3, 4]],
  ['duplicate', [snapshot(3, 3), 3, 4]],
  ['silent_gap', [resync(0, 4, { snapshot: true }), 4]],
  ['ok', [1, 2, reset('b'), reset('b'), event(1, 'new')], restarted],
  ['duplicate', [1, 2, event(1, 'new')], restarted],
  ['incomplete', [1, 2], restarted],
  ['ok', [1, 2, reset('c'), event(1, 'new')], epochs],
  [
    'ok',
    [event(1, { b: new Date(0).toJSON(), a: null })],
    { published: [undefined, event(1, { a: Number.NaN, b: new Date(0) })] },
  ],
  ['altered', [event(1, new Set([1]))], { published: [event(1, new Set([2]))] }],
])('%s: %j', (expected, frames, options) => {
  expect(verdict(frames, options)).toBe(expected)
})

test('the message shows the frames around the fault, and no others', () => {
  const published = events(100)
  expect(() =>
    assertReplayInvariants(
      published.filter(({ id }) => id !== 50),
      { published },
    ),
  ).toThrow(/^event 50 is missing.*\n.*#47.*\n.*\n.*\n {2}> \[49\] #51 tick 51\n.*\n.*\n.*#54 tick 54$/)
})

test.each([
  ['frames', undefined, { published: [] }],
  ['frames[0]', [1], { published: [] }],
  ['published', [], {}],
  ['published[0]', [], { published: [Promise.resolve()] }],
  ['after', [], { published: [], after: '1' }],
])('a wrong argument is named: %s', (name, frames, options) => {
  expect(() => assertReplayInvariants(frames as never, options as never)).toThrow(`${name} must`)
})
