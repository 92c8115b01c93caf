import * as fc from 'fast-check'

// Shrinking would outlast the test.
fc.configureGlobal({ endOnFailure: true })

// A change may make a client ignore its test's `fetch`, and request the made-up URL for real.
const realFetch = fetch
globalThis.fetch = async (input, init) => {
  const { hostname, port } = new URL(input.url ?? input)
  if (hostname !== '127.0.0.1' || port === '') throw new TypeError('not a server of the tests')
  return realFetch(input, init)
}
