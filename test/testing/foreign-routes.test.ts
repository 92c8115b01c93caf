import type { IncomingMessage, ServerResponse } from 'node:http'
import { constant } from 'fast-check'
import { expect, it } from 'vitest'
import type { BusEvent, EventBus } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { checkEndpoint } from '../../src/testing/index.ts'
import { formatSseFrame } from '../../src/wire/sse/index.ts'

const dataLine = (value: unknown): string => `data: ${JSON.stringify(value)}\n\n`
const MISSING = 'without an ID'
const FOREIGN = "not the bus's ID"

it.each<[string, (event: BusEvent, count: number) => string, string]>([
  ['no IDs', ({ data }) => dataLine(data), MISSING],
  ['IDs only in its JSON', (event) => dataLine(event), MISSING],
  ['no IDs and HTML', () => 'data: <li>changed</li>\n\n', MISSING],
  ['opaque IDs', ({ id, data }) => `id: ${id}-abc\n${dataLine(data)}`, FOREIGN],
  ['timestamps', ({ id, data }) => `id: ${1.7e12 + id}\n${dataLine(data)}`, FOREIGN],
  ['a counter per response', ({ data }, count) => `id: ${count}\n${dataLine(data)}`, FOREIGN],
])('names the cause for a route with %s', async (_, format, cause) => {
  const route = (bus: EventBus) => async (_req: IncomingMessage, res: ServerResponse) => {
    const frames = bus.subscribe()
    let count = 0
    res.on('close', () => frames.return()).writeHead(200, { 'content-type': 'text/event-stream' })
    for await (const frame of frames) if (frame.id) res.write(format(frame, ++count))
    res.end()
  }
  await expect(checkEndpoint(route, { seed: 1 })).rejects.toThrow(cause)
})

it('fails a JSON route that leaves a numeric string unquoted', async () => {
  const route = (bus: EventBus) => (request: Request) =>
    sseResponse(bus, request, {
      format: (frame) =>
        formatSseFrame(frame, { epoch: bus.epoch, data: frame.data === '42' ? 'text' : 'payload' }),
    })
  const events = constant(['a', '42'].map((data) => ({ type: 'message', data })))
  await expect(checkEndpoint(route, { seed: 1, numRuns: 20, events })).rejects.toThrow('42')
})
