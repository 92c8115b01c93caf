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

// A change may make a client ignore its test's `fetch`, and request the made-up URL for real.
globalThis.realFetch ??= fetch
globalThis.fetch = async (input, init) => {
  const { hostname, port } = new URL(input.url ?? input)
  if (hostname !== '127.0.0.1' || port === '') throw new TypeError('not a server of the tests')
  return globalThis.realFetch(input, init)
}
