import { afterEach, expect, test, vi } from 'vitest'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'

afterEach(() => void vi.unstubAllGlobals())

/** Installs a global `fetch` that leads to a resumable route. */
function installServer() {
  const route = resumable((request) => new Response(request.method))
  const server = vi.fn<typeof fetch>((input, init) => route(new Request(input, init)))
  vi.stubGlobal('fetch', server)
  return server
}

const installResuming = () => vi.stubGlobal('fetch', resumingFetch())

function installWrapper() {
  const inner = fetch
  vi.stubGlobal('fetch', async (...args: Parameters<typeof fetch>) => inner(...args))
}

test.each([
  ['alone', [installResuming]],
  ['twice', [installResuming, installResuming]],
  ['under a wrapper', [installResuming, installWrapper]],
])('installed as the global fetch %s, it sends each request once', async (_name, steps) => {
  const server = installServer()
  for (const install of steps) install()
  const methods = ['GET', 'POST', 'PUT']
  const texts = methods.map(async (method) => (await fetch('http://host/', { method })).text())
  expect(await Promise.all(texts)).toEqual(methods)
  const request = new Request('http://host/', { method: 'POST', body: 'question' })
  expect(await (await fetch(request)).text()).toBe('POST')
  expect(server).toHaveBeenCalledTimes(4)
})

test('a global fetch that is installed later is used', async () => {
  const earlier = installServer()
  const client = resumingFetch()
  installServer()
  for (const method of ['POST', 'PUT'])
    expect(await (await client('http://host/', { method })).text()).toBe(method)
  expect(earlier).not.toHaveBeenCalled()
})
