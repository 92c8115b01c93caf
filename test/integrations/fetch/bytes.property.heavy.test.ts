import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { fetchWire, type RequestFate, streamOf } from '../../support/fetch/wire.ts'
import { runs } from '../../support/runs.ts'

// The waits between attempts take no time; the time after which a silent connection is given up stays.
beforeEach(() => {
  const { setTimeout } = globalThis
  vi.stubGlobal('setTimeout', (callback: () => void, ms: number) => setTimeout(callback, ms > 5000 ? ms : 0))
})
afterEach(() => {
  vi.unstubAllGlobals()
})

const fates: fc.Arbitrary<RequestFate> = fc.record({
  loses: fc.oneof({ weight: 8, arbitrary: fc.constant(undefined) }, fc.constantFrom('request', 'head')),
  cutAt: fc.oneof(fc.nat(80), fc.constant(Infinity)),
  endsCleanly: fc.boolean(),
  pieces: fc.oneof(fc.integer({ min: 1, max: 9 }), fc.constant(Infinity)),
  dropsRange: fc.boolean(),
  dropsStatus: fc.boolean(),
  rewritesCaching: fc.boolean(),
  isOtherOrigin: fc.boolean(),
})

// Few values, so that NULs are frequent: the end mark begins with one.
const chunks = fc.array(fc.uint8Array({ min: 0, max: 3, maxLength: 40 }), { maxLength: 12 })

// A part of an answer has the status 206, too.
const statuses = fc.constantFrom(200, 201, 206)

test('a body arrives byte for byte through any cuts, and the handler runs once', async () => {
  await fc.assert(
    fc.asyncProperty(chunks, fc.array(fates, { maxLength: 12 }), statuses, async (written, drawn, status) => {
      const upcoming = [...drawn]
      let calls = 0
      const post = resumable(() => {
        calls++
        return new Response(streamOf(written), { status })
      })
      // The first answer tells the client that the endpoint is ours.
      const { fetch } = fetchWire(post, () => (fate = (warm && upcoming.shift()) || {}))
      let fate: RequestFate = {}
      let warm = false
      const client = resumingFetch({ fetch })
      await (await client('http://host/answer', { method: 'POST', body: 'first' })).arrayBuffer()
      warm = true

      const response = await client('http://host/answer', { method: 'POST', body: 'second' })
      expect(response.status).toBe(fate.dropsStatus ? 200 : status)
      const body = new Uint8Array(await response.arrayBuffer())
      expect(Buffer.from(body)).toEqual(Buffer.concat(written))
      expect(calls).toBe(2)
    }),
    runs(150),
  )
}, 60_000)
