import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { Deadline } from '../../src/util/deadline.ts'
import * as timer from '../../src/util/timer.ts'

beforeEach(() => {
  vi.useFakeTimers()
})
afterEach(() => {
  vi.useRealTimers()
})

describe('after', () => {
  it.each([0, 1, 1000, 2 ** 31 - 1, 2 ** 31, 3 * 2 ** 31 + 5])('calls back once, after %d ms', (ms) => {
    const callback = vi.fn()
    timer.after(ms, callback)
    vi.advanceTimersByTime(Math.max(ms - 1, 0))
    expect(callback).toHaveBeenCalledTimes(ms === 0 ? 1 : 0)
    vi.advanceTimersByTime(1)
    expect(callback).toHaveBeenCalledTimes(1)
    expect(vi.getTimerCount()).toBe(0)
  })

  it('never calls back after Infinity', () => {
    timer.after(Infinity, () => {})
    expect(vi.getTimerCount()).toBe(0)
  })

  it('can be cancelled, also in the middle of a long time', () => {
    const callback = vi.fn()
    const cancel = timer.after(2 ** 32, callback)
    vi.advanceTimersByTime(2 ** 31)
    cancel()
    vi.advanceTimersByTime(2 ** 33)
    expect(callback).not.toHaveBeenCalled()
  })

  it('keeps the process alive only where somebody waits for it', () => {
    vi.useRealTimers()
    const active = () => process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length
    const before = active()
    const cancel = timer.after(1000, () => {})
    expect(active()).toBe(before)
    const cancelAwaited = timer.after(1000, () => {}, 'awaited')
    expect(active()).toBe(before + 1)
    cancel()
    cancelAwaited()
  })
})

it('a deadline does not run early because another one is due', () => {
  const [early, late] = [new Deadline(vi.fn()), new Deadline(vi.fn())]
  early.set(Date.now() + 1000)
  late.set(Date.now() + 5000)
  vi.advanceTimersByTime(4000)
  expect(early.task).toHaveBeenCalledOnce()
  expect(late.task).not.toHaveBeenCalled()
  vi.advanceTimersByTime(2000)
  expect(late.task).toHaveBeenCalledOnce()
})
