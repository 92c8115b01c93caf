import { expect, it, onTestFinished, vi } from 'vitest'
import { forwardable } from '../../../src/server/stream/forwarding.ts'
import { collect } from '../../support/garbage.ts'

/** Like a result of `fetch`, which can have any status, and in some runtimes a body with each. */
const fetched = (status: number, headers = {}) =>
  Object.defineProperties(new Response('text', { headers }), {
    url: { value: 'http://host/' },
    status: { value: status },
  })

it.each([101, 204, 205, 304, 599, 600])('a fetched response is forwarded with its status %i', (status) => {
  expect(forwardable(fetched(status)).status).toBe(status)
})

it.each([
  ['gzip', null],
  ['zstd', null],
  ['compress', '9'],
  ['', '9'],
])('only an undecoded body keeps its length: %j', (coding, length) => {
  const { headers } = forwardable(fetched(200, { 'content-encoding': coding, 'content-length': '9' }))
  expect(headers.get('content-length')).toBe(length)
})

it.each([
  ['gzip', null],
  ['br', null],
  ['zstd', 'zstd'],
  ['deflate', 'deflate'],
  ['x-gzip', 'x-gzip'],
])('Content-Encoding stays if the fetch of Deno has not decoded it: %s', (coding, expected) => {
  vi.stubGlobal('Deno', {})
  onTestFinished(() => void vi.unstubAllGlobals())
  const { headers } = forwardable(fetched(200, { 'content-encoding': coding }))
  expect(headers.get('content-encoding')).toBe(expected)
})

it('a fetched response lives as long as its forwarded body, which Node would otherwise cancel', async () => {
  const source = new WeakRef(fetched(200))
  const copy = forwardable(source.deref() as Response)
  await collect()
  expect([source.deref()?.status, await copy.text()]).toEqual([200, 'text'])
})
