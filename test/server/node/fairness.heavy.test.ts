import type { IncomingMessage, ServerResponse } from 'node:http'
import { describe, expect, it } from 'vitest'
import type { EventBus } from '../../../src/index.ts'
import { serveSse, sseTransport, toNodeHandler } from '../../../src/server/node/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { encode } from '../../support/http/fetch-handler.ts'
import { makeBus, publishNotes, webRequest } from '../../support/http/surfaces.ts'

const CHUNK = 'x'.repeat(10_000)
const COUNT = 2000

/** How often the event loop turns while some work goes on. */
async function turnsDuring(work: () => Promise<unknown>): Promise<number> {
  let turns = 0
  let next = setImmediate(function count() {
    turns++
    next = setImmediate(count)
  })
  await work()
  clearImmediate(next)
  return turns
}

/** A client on a socket that takes everything at once: nothing that its stream waits for needs a turn of the loop. */
const overSocket =
  (serve: (bus: EventBus, req: IncomingMessage, res: ServerResponse) => Promise<unknown>) =>
  async (bus: EventBus) => {
    const { req, res } = fakeExchange({ headers: { 'last-event-id': '0' } })
    await serve(bus, req, res)
  }

const ways: Record<string, (bus: EventBus) => Promise<unknown>> = {
  serveSse: overSocket(serveSse),
  'sseResponse, read by a loop': async (bus) => {
    const request = webRequest({ headers: { 'Last-Event-ID': '0' } })
    const reader = sseResponse(bus, request).body?.getReader()
    while (!(await reader?.read())?.done) {}
  },
  'toNodeHandler, with a body whose chunks are ready': overSocket((_bus, req, res) => {
    let left = COUNT
    const pull = (controller: ReadableStreamDefaultController<Uint8Array>) => {
      if (left-- > 0) controller.enqueue(encode(CHUNK))
      else controller.close()
    }
    return toNodeHandler(() => new Response(new ReadableStream({ pull })))(req, res)
  }),
  'sseTransport, whose sends are awaited': overSocket(async (_bus, req, res) => {
    const transport = sseTransport(req, res)
    for (let n = 0; n < COUNT; n++) await transport.send(CHUNK, n)
    transport.close()
    await transport.closed
  }),
}

describe('20 MB for one client', () => {
  it.each(Object.entries(ways))('leave the event loop its turns (%s)', async (_name, read) => {
    const bus = makeBus()
    publishNotes(bus, COUNT, CHUNK)
    bus.end()
    expect(await turnsDuring(() => read(bus))).toBeGreaterThan(3)
  })
})

it('catching up after a burst of 20 MB leaves the event loop its turns', async () => {
  const bus = makeBus()
  const { req, res } = fakeExchange()
  const done = serveSse(bus, req, res)
  publishNotes(bus, COUNT, CHUNK)
  bus.end()
  expect(await turnsDuring(() => done)).toBeGreaterThan(3)
})
