import { expect, it, vi } from 'vitest'
import { heard } from '../../support/http/client.ts'
import { makeBus, publishNotes, serveBus } from '../../support/http/surfaces.ts'

it('the retained bytes of an event keep no larger buffer alive', async () => {
  const bus = makeBus()
  let written: unknown[][] = []
  const server = await serveBus(bus, undefined, {
    before(_req, res) {
      written = vi.spyOn(res as { write(chunk: Uint8Array): boolean }, 'write').mock.calls
    },
  })
  const stream = await server.open()
  await heard(stream, (t) => t.cursors.length > 0)
  publishNotes(bus, 1)
  await heard(stream, (t) => t.ids.length === 1)
  const bytes = written.at(-1)?.[0] as Buffer
  expect(`${bytes}`).toContain('id: e1:1\n')
  expect(bytes.buffer.byteLength).toBe(bytes.length)
})
