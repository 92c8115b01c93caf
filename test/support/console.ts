import { afterAll, afterEach, beforeAll, beforeEach, vi } from 'vitest'

/**
 * Returns what the current test has printed with `console.error`. Fakes one clock for the whole file, and moves it past the rate
 * limit before each test.
 */
export function useConsole(): string[] {
  const printed: string[] = []
  beforeAll(() => {
    vi.useFakeTimers({
      toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'Date', 'performance'],
    })
  })
  beforeEach(async () => {
    vi.spyOn(console, 'error').mockImplementation((...parts) => printed.push(parts.join(' ')))
    await vi.advanceTimersByTimeAsync(60_000)
    printed.length = 0
  })
  afterEach(() => void vi.restoreAllMocks())
  afterAll(() => void vi.useRealTimers())
  return printed
}
