/** Setup for test files that share a process: faking the clock or counting timers throws, even through a helper. */

import { vi } from 'vitest'

const forbid = (name: string) => (): never => {
  throw new Error(`${name}() needs an isolated process. Rename this test file to *.clock.test.ts.`)
}

vi.useFakeTimers = forbid('vi.useFakeTimers')
vi.setSystemTime = forbid('vi.setSystemTime')
process.getActiveResourcesInfo = forbid('process.getActiveResourcesInfo')
