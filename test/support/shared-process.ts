/** Setup for test files that share a process, so that none affects the next. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { afterAll, vi } from 'vitest'

const forbid = (name: string) => (): never => {
  throw new Error(`${name}() needs an isolated process. Rename this test file to *.clock.test.ts.`)
}

vi.useFakeTimers = forbid('vi.useFakeTimers')
vi.setSystemTime = forbid('vi.setSystemTime')
process.getActiveResourcesInfo = forbid('process.getActiveResourcesInfo')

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
  AsyncLocalStorage.prototype.run = run
  for (const storage of storages) storage.disable()
})
