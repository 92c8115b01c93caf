import { expect, test, vi } from 'vitest'
import { activeTimers } from './bus/bus.ts'
import { fakeTime } from './session/session.ts'

test('a file without the clock suffix cannot fake the clock or count timers', () => {
  for (const use of [() => vi.useFakeTimers(), () => vi.setSystemTime(0), fakeTime, activeTimers]) {
    expect(use).toThrow('*.clock.test.ts')
  }
})
