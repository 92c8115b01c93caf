import { afterEach, inject, vi } from 'vitest'

// Files share a worker, but those that fake the clock must not inherit the state of a module, such as a running timer.
vi.resetModules()
vi.setConfig({ testTimeout: inject('testTimeout') })

const reached = new Set()
globalThis.reachProbe = (name) => reached.add(name)

// What `beforeAll` reaches counts for the test after it.
afterEach(({ task }) => {
  task.meta.probes = [...reached]
  reached.clear()
})
