/** Setup for test files that share a process, so that none affects the next. */

import { afterAll, vi } from 'vitest'

const forbid = (name: string) => (): never => {
  throw new Error(`${name} needs an isolated process. Rename this test file to *.clock.test.ts.`)
}

vi.useFakeTimers = forbid('vi.useFakeTimers()')
vi.setSystemTime = forbid('vi.setSystemTime()')
process.getActiveResourcesInfo = forbid('process.getActiveResourcesInfo()')

// The library limits its printed errors per process and minute, so earlier files would decide what such a spy sees.
const { spyOn } = vi
vi.spyOn = new Proxy(spyOn, {
  apply(target, self, args) {
    if (args[0] === console && args[1] === 'error') forbid("vi.spyOn(console, 'error')")()
    return Reflect.apply(target, self, args)
  },
})

afterAll(() => {
  vi.spyOn = spyOn
})
