import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, test } from 'vitest'
import { inBackground } from '../../../src/backends/log/driver-kit/background.ts'
import { until } from '../../support/until.ts'
import { open } from './scripted-log.ts'

test("a built-in driver is checked outside the request, and a custom one beside it in the app's context", async () => {
  const storage = new AsyncLocalStorage<string>()
  async function contextsOfSyncs(driver: object) {
    const { bus, log, real } = await open({ checkIntervalMs: 100 }, undefined, driver)
    const seen: unknown[] = []
    log.sync.mockImplementation((...args) => {
      seen.push(storage.getStore())
      return real.sync(...args)
    })
    await bus.catchUp()
    bus.subscribe()
    return seen
  }
  const custom = await storage.run('app', contextsOfSyncs, {})
  const builtIn = await storage.run('request', contextsOfSyncs, { backgroundContext: inBackground })
  await until(() => custom.length > 1 && builtIn.length > 1)
  expect([custom.slice(0, 2), builtIn.slice(0, 2)]).toEqual([
    ['app', 'app'],
    ['request', undefined],
  ])
})
