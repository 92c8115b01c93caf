/** Setup for test files that share a process, so that none affects the next. */

import { AsyncLocalStorage } from 'node:async_hooks'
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

// Before Node 24, a storage that has run hooks into every promise of the process until it is disabled, which is slow.
const storages = new Set<AsyncLocalStorage<unknown>>()
const { run } = AsyncLocalStorage.prototype
AsyncLocalStorage.prototype.run = new Proxy(run, {
  apply(target, storage, args) {
    storages.add(storage)
    return Reflect.apply(target, storage, args)
  },
})
afterAll(() => {
  vi.spyOn = spyOn
  AsyncLocalStorage.prototype.run = run
  for (const storage of storages) storage.disable()
})
