/* A slice keeps its source alive. These tests read the real heap, and the process remembers its growth, so the file is isolated. */

import { setImmediate as nextTurn } from 'node:timers/promises'
import v8 from 'node:v8'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { BusRegistry, EventBus } from '../../src/index.ts'
import { publish } from '../support/bus/bus.ts'
import { range } from '../support/bus/frames.ts'
import { collect } from '../support/garbage.ts'

const MB = 1e6

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

let sources = 0
/** The end of a text of its own. */
const tailOf = (sourceLength: number, length: number) =>
  Buffer.alloc(sourceLength, `${sources++} `).toString().slice(-length)

/** The bytes that stay reachable after `run`. */
async function retainedBy(run: () => unknown): Promise<number> {
  await collect()
  const before = process.memoryUsage().heapUsed
  const result = await run()
  await collect()
  expect(result).toBeDefined()
  return process.memoryUsage().heapUsed - before
}

/** Enough ordinary events that the heap's growth raises no suspicion. */
const calmDown = () => publish(new EventBus(), 40_000)

describe('a busy bus frees the sources of its excerpts', () => {
  function previews(count: number, sourceLength: number): EventBus {
    const bus = new EventBus()
    for (let n = 0; n < count; n++) bus.publish({ type: 'a', data: { preview: tailOf(sourceLength, 200) } })
    return bus
  }

  it('from the start of a process', async () => {
    expect(await retainedBy(() => previews(200, 200_000))).toBeLessThan(5 * MB)
  })

  it('after ordinary events, and keeps the excerpts', async () => {
    calmDown()
    let bus = new EventBus()
    expect(await retainedBy(() => (bus = previews(2000, 30_000)))).toBeLessThan(10 * MB)
    expect(bus.stats().ringEvents).toBe(2000)
  })

  it('in a full heap, also if they are only a few times as long', async () => {
    const { getHeapStatistics } = v8
    const spy = vi.spyOn(v8, 'getHeapStatistics')
    spy.mockImplementation(() => ({ ...getHeapStatistics(), external_memory: 2 ** 40 }))
    onTestFinished(() => spy.mockRestore())
    calmDown()
    expect(await retainedBy(() => previews(4000, 5000))).toBeLessThan(8 * MB)
  })
})

function fillHeap(): void {
  const { getHeapStatistics } = v8
  const spy = vi.spyOn(v8, 'getHeapStatistics')
  // Garbage collections would make the real growth vary.
  spy.mockImplementation(() => ({
    ...getHeapStatistics(),
    external_memory: 2 ** 40 + spy.mock.calls.length * 2 ** 24,
  }))
  onTestFinished(() => spy.mockRestore())
}

it('a full heap does not copy the text so far for each event', async () => {
  fillHeap()
  const bus = new EventBus()
  function publishAnswer(): EventBus {
    let text = 'x'.repeat(20_000)
    for (const n of range(1, 1000)) {
      text += ` word ${n}`
      bus.publish({ type: 'answer', data: { text } })
    }
    return bus
  }
  expect(await retainedBy(publishAnswer)).toBeLessThan(4 * MB)
})

it.each([
  [400, 4000],
  [4, 400_000],
])('a full heap joins the pieces of %i texts of %i characters', async (count, length) => {
  fillHeap()
  const bus = new EventBus()
  function publishTexts(): EventBus {
    for (const _ of range(1, count)) {
      let text = ''
      while (text.length < length) text += 'x'
      bus.publish({ type: 'note', data: { text } })
    }
    return bus
  }
  expect(await retainedBy(publishTexts)).toBeLessThan(8 * MB)
  expect(bus.stats().ringEvents).toBe(count)
})

describe('a quiet room', () => {
  /** Jobs that have each published the tail of their output, and then a status. */
  function finishedJobs(count: number, tailLength: number): BusRegistry {
    const jobs = new BusRegistry()
    for (const n of range(1, count)) {
      jobs.get(`${n}`).publish({ type: 'output', data: { tail: tailOf(400_000, tailLength) } })
      jobs.get(`${n}`).publish({ type: 'status', data: 'done' })
    }
    vi.advanceTimersByTime(300_000)
    return jobs
  }

  it.each([13, 100, 16_000])('frees the source of a tail of %i characters', async (length) => {
    let jobs = new BusRegistry()
    expect(await retainedBy(() => (jobs = finishedJobs(50, length)))).toBeLessThan(4 * MB)
    expect(jobs.stats()).toMatchObject({ buses: 0, ringEvents: 100 })
  })

  it.each([4, 200])(
    'does not copy the text so far for each event, with lines of %i characters',
    async (length) => {
      const jobs = new BusRegistry()
      for (const n of range(1, length === 4 ? 100 : 10)) {
        let text = ''
        for (const line of range(1, 250)) {
          text += `${line}`.padEnd(length, `${n}`)
          jobs.get(`${n}`).publish({ type: 'log', data: { text } })
        }
      }
      const goQuiet = async () => {
        vi.advanceTimersByTime(300_000)
        for (const _ of range(1, 40)) await nextTurn()
        return jobs
      }
      expect(await retainedBy(goQuiet)).toBeLessThan(4 * MB)
    },
  )

  it('waits for a later turn if many go quiet together', async () => {
    const jobs = new BusRegistry()
    const visited = new Set<number>()
    class Output {
      text = 'x'.repeat(50_000)
    }
    for (const n of range(1, 40)) {
      const ownKeys = () => {
        visited.add(n)
        return []
      }
      // Small, since the weight of a large object is remembered.
      const probe = new Proxy(new (class Probe {})(), { ownKeys })
      jobs.get(`${n}`).publish({ type: 'a', data: new Output() })
      jobs.get(`${n}`).publish({ type: 'a', data: probe })
    }
    visited.clear()
    vi.advanceTimersByTime(300_000)
    await nextTurn()
    expect(visited.size).toBeLessThan(15)
    for (const _ of range(1, 10)) await nextTurn()
    expect(visited.size).toBe(40)
  })
})
