import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { BusRegistry, type BusRegistryOptions, EventBus } from '../../../src/index.ts'
import { publish } from '../../support/bus/bus.ts'
import { complete, DONE } from '../../support/bus/frames.ts'
import { framesOf } from '../../support/bus/reading.ts'
import { collect } from '../../support/garbage.ts'

const IDLE_MS = 300_000

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

function run(jobs: BusRegistry, count: number): EventBus {
  const bus = jobs.get('nightly')
  publish(bus, count)
  bus.end()
  return bus
}

const idsOf = (bus: EventBus | undefined) => bus && framesOf(bus.subscribe({ lastEventId: 0 }))

describe.each<[string, BusRegistryOptions<EventBus>]>([
  ['by default', {}],
  ['with idleMs', { idleMs: IDLE_MS }],
  ['with create', { create: () => new EventBus() }],
])('the name of a job that ended over idleMs ago, %s,', (_, options) => {
  function finishedJob() {
    const jobs = new BusRegistry(options)
    const held = run(jobs, 3)
    vi.advanceTimersByTime(IDLE_MS)
    return { jobs, held }
  }

  it('goes to the next job, although its bus has not been collected', async () => {
    const warn = vi.spyOn(console, 'error').mockImplementation(() => {})
    const { jobs, held } = finishedJob()
    expect(run(jobs, 2)).toBe(held)
    expect(await idsOf(jobs.get('nightly'))).toEqual([1, 2, complete(2, 2), DONE])
    expect(await idsOf(held)).toEqual([1, 2, 3, complete(3, 3), DONE])
    expect([jobs.size, jobs.stats().published, warn.mock.calls]).toEqual([1, 5, []])
    warn.mockRestore()
  })

  it('goes to the next job, although pages have kept its bus in use', async () => {
    const jobs = new BusRegistry(options)
    run(jobs, 3)
    for (let minute = 0; minute < 6; minute++) {
      vi.advanceTimersByTime(60_000)
      await idsOf(jobs.peek('nightly'))
    }
    run(jobs, 1)
    expect(await idsOf(jobs.get('nightly'))).toEqual([1, complete(1, 1), DONE])
  })

  it('stays with it for readers, a repeated end and ephemeral events', () => {
    const { jobs, held } = finishedJob()
    jobs.get('nightly').end()
    expect(jobs.get('nightly').publishEphemeral({ type: 'typing' })).toBeUndefined()
    expect(jobs.get('nightly')).toBe(held)
  })

  it('stays with it if the stopped job goes on publishing', () => {
    const { jobs, held } = finishedJob()
    expect(held.publish({ type: 'late' })).toBeUndefined()
    expect(jobs.get('nightly')).toBe(held)
  })

  it('passes on keys and ephemeral events, but no close, which may come from the last job', () => {
    const { jobs } = finishedJob()
    const bus = jobs.get('nightly')
    const pay = () => bus.publish({ type: 'paid' }, { idempotencyKey: 'a' })?.id
    expect([pay(), pay()]).toEqual([1, 1])
    const onEphemeral = vi.fn()
    jobs.get('nightly').subscribe({ onEphemeral })
    bus.publishEphemeral({ type: 'typing' })
    bus.close()
    expect([onEphemeral.mock.calls.length, pay()]).toEqual([1, undefined])
    expect(jobs.get('nightly')).toMatchObject({ ended: false, closed: false })
  })

  it('is not revived after delete', () => {
    const { jobs } = finishedJob()
    const bus = jobs.get('nightly')
    publish(bus, 1)
    jobs.delete('nightly')
    expect([bus.publish({ type: 'late' }), jobs.peek('nightly')]).toEqual([undefined, undefined])
  })

  it('does not keep every later bus alive through one that the app holds', async () => {
    const { jobs, held } = finishedJob()
    const later = [1, 2, 3, 4].map(() => {
      run(jobs, 1)
      const bus = new WeakRef(jobs.get('nightly'))
      vi.advanceTimersByTime(IDLE_MS)
      return bus
    })
    await collect()
    expect([held.lastEventId, later.map((bus) => bus.deref())]).toEqual([3, Array(4).fill(undefined)])
  })
})

/** The job was silent for long, and ended a moment ago. */
async function lateEnd(jobs: BusRegistry, isHeld: boolean): Promise<EventBus[]> {
  const held = [jobs.get('nightly')]
  publish(jobs.get('nightly'), 1)
  vi.advanceTimersByTime(2 * IDLE_MS)
  held[0]?.end()
  expect(jobs.size).toBe(0)
  if (!isHeld) held.pop()
  vi.advanceTimersByTime(IDLE_MS - 1000)
  await collect()
  return held
}

describe.each([true, false])(
  'the name of a job that has just ended after a long silence (held: %s)',
  (isHeld) => {
    it('is not free while its history is kept', async () => {
      const jobs = new BusRegistry()
      const held = await lateEnd(jobs, isHeld)
      expect(jobs.get('nightly').publish({ type: 'late' })).toBeUndefined()
      expect([jobs.get('nightly').lastEventId, held.length]).toEqual([1, Number(isHeld)])
    })
  },
)

it('the next job of an async create gets every write in order', async () => {
  const jobs = new BusRegistry({ create: async () => new EventBus() })
  ;(await jobs.get('nightly')).end()
  vi.advanceTimersByTime(IDLE_MS)
  const bus = await jobs.get('nightly')
  for (const data of 'ab') bus.publish({ type: 'step', data })
  bus.end()
  await vi.advanceTimersByTimeAsync(0)
  expect(await idsOf(await jobs.get('nightly'))).toEqual([1, 2, complete(2, 2), DONE])
})

it.each([true, false])(
  'a quiet room that is ended through peek keeps its history (held: %s)',
  async (isHeld) => {
    const rooms = new BusRegistry()
    publish(rooms.get('ticket'), 1)
    vi.advanceTimersByTime(IDLE_MS)
    await collect()
    const held = [rooms.peek('ticket') as EventBus]
    publish(held[0] as EventBus, 1)
    held[0]?.end()
    if (!isHeld) held.pop()
    await collect()
    expect(await idsOf(rooms.get('ticket'))).toEqual([1, 2, complete(2, 2), DONE])
    expect(rooms.size).toBe(1)
  },
)
