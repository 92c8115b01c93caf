import { expect, it, vi } from 'vitest'
import { type FetchHandler, toNodeHandler } from '../../../src/server/node/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { heard } from '../../support/http/client.ts'
import { serve } from '../../support/http/server.ts'
import { makeBus, publishNotes } from '../../support/http/surfaces.ts'

/** Opens a stream for each handler, and returns the last chunk that each response was given. */
async function lastChunks(handlers: FetchHandler[], bus: ReturnType<typeof makeBus>, events: number) {
  const writes: unknown[][][] = []
  const server = await serve((req, res) => {
    const handler = toNodeHandler(handlers[writes.length] as FetchHandler)
    writes.push(vi.spyOn(res as { write(chunk: Uint8Array): boolean }, 'write').mock.calls)
    return handler(req, res)
  })
  const clients = []
  for (const _ of handlers) {
    const client = await server.open()
    clients.push(client)
    await heard(client, (transcript) => transcript.cursors.length > 0)
  }
  publishNotes(bus, events)
  for (const client of clients) await heard(client, (transcript) => transcript.ids.length === events)
  return writes.map((calls) => calls.at(-1)?.[0] as Buffer)
}

it.each([1, 20])('the clients of `sseResponse` share the bytes of %i events', async (events) => {
  const bus = makeBus()
  const handler = (request: Request) => sseResponse(bus, request)
  const chunks = await lastChunks([handler, handler, handler], bus, events)
  expect(`${chunks[0]}`).toContain(`id: e1:${events}\n`)
  expect(new Set(chunks.map(({ buffer }) => buffer)).size).toBe(1)
  expect(chunks[0]?.buffer.byteLength).toBe(chunks[0]?.length)
})

it('middleware that overwrites the chunks of its stream harms no other client', async () => {
  const bus = makeBus()
  const plain = (request: Request) => sseResponse(bus, request)
  const overwriting = (request: Request) => {
    const response = plain(request)
    const transform = (chunk: Uint8Array, controller: TransformStreamDefaultController) => {
      controller.enqueue(chunk.slice())
      chunk.fill(0)
    }
    return new Response(response.body?.pipeThrough(new TransformStream({ transform })), response)
  }
  const chunks = await lastChunks([overwriting, plain, overwriting], bus, 1)
  expect(chunks.map(String)).toEqual(Array(3).fill(expect.stringContaining('id: e1:1\n')))
})
