import { EventSource } from 'eventsource'
import * as fc from 'fast-check'
import { Hono } from 'hono'
import { streamSSE } from 'hono/streaming'
import { expect, onTestFinished, test, vi } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { checkBus, checkConsumer, checkEndpoint } from '../../src/testing/index.ts'
import { PROPERTY_TIMEOUT } from '../support/runs.ts'
import { busWith, endpointWith, texts } from './subjects.ts'

vi.setConfig({ testTimeout: PROPERTY_TIMEOUT })

const seeded = { seed: 1, timeout: 10_000 }
/** For routes that send a new client no cursor. */
const lenient = { ...seeded, strict: false }
const sse = { headers: { 'content-type': 'text/event-stream' } }

// The first three spend most of their time waiting for timers of the checks.
test.concurrent('a Hono route that subscribes late and never ends its response passes', () =>
  checkEndpoint(
    (bus) =>
      new Hono().get('/events', (context) =>
        streamSSE(context, async (stream) => {
          const header = context.req.header('last-event-id')
          await new Promise(setImmediate)
          for await (const frame of bus.subscribe({ lastEventId: header ? Number(header) : undefined }))
            await stream.write(`${frame.id ? `id: ${frame.id}\n` : ''}data: ${JSON.stringify(frame)}\n\n`)
          await new Promise(() => {})
        }),
      ).fetch,
    lenient,
  ))

test.concurrent('EventSource passes through disconnects', () =>
  checkConsumer(
    {
      ...texts,
      faults: fc.array(
        fc.record({ kind: fc.constantFrom('reset', 'close'), afterBytes: fc.integer({ min: 10, max: 600 }) }),
      ),
      consume: (fetch) =>
        new Promise<string[]>((resolve) => {
          const received: string[] = []
          const source = new EventSource('http://localhost/', { fetch })
          source.addEventListener('text', ({ data }) => received.push(JSON.parse(data).data))
          source.onerror = () => source.readyState === source.CLOSED && resolve(received)
        }),
    },
    seeded,
  ))

test.concurrent('a route that buffers its whole body fails', async () => {
  const check = checkEndpoint(
    (bus) => async (request) => {
      const response = await endpointWith()(bus)(request)
      const body = new ReadableStream({
        async start(out) {
          out.enqueue(await response.text())
          out.close()
        },
      })
      return new Response(body, response)
    },
    { seed: 1, timeout: 500 },
  )
  await expect(check).rejects.toMatchObject({ code: 'hung' })
})

test('a route that repeats a control frame forever fails', async () => {
  const route = () =>
    new Response(new ReadableStream({ pull: (out) => out.enqueue('event: replay_complete\ndata: {}\n\n') }), {
      headers: { 'content-type': 'text/event-stream' },
    })
  await expect(checkEndpoint(() => route, { ...seeded, endOnFailure: true })).rejects.toThrow(
    'never stops writing',
  )
})

test('a consumer that ignores the end of the body fails', async () => {
  async function consume(fetch: typeof globalThis.fetch): Promise<string[]> {
    const reader = (await fetch('/')).body?.getReader()
    for (;;) await reader?.read().catch(() => {})
  }
  await expect(checkConsumer({ ...texts, consume }, seeded)).rejects.toThrow('keeps reading')
})

test('a bus whose thresholds are 1% too high fails', async () => {
  const check = checkBus(
    ({ ringSize, maxQueued }) => new EventBus({ ringSize, maxQueued: Math.floor(maxQueued * 1.01) }),
    seeded,
  )
  await expect(check).rejects.toThrow('should get slow_client_warning')
})

test('a check without any events does not pass', async () => {
  await expect(checkEndpoint(endpointWith(), { events: fc.constant([]), numRuns: 1 })).rejects.toThrow(
    'empty `events`',
  )
})

test('a check lets other tasks run', async () => {
  const task = vi.fn()
  setImmediate(task)
  await checkBus(busWith(), seeded)
  expect(task).toHaveBeenCalled()
})

test('a route with an async filter does not pass', async () => {
  const filter = (async () => false) as never
  const check = checkEndpoint((bus) => (request) => sseResponse(bus, request, { filter }), {
    ...seeded,
    filter,
  })
  await expect(check).rejects.toThrow(/filter.* (synchronous|promise)/)
})

test('a route whose body keeps failing is reported with its error', async () => {
  const cause = new Error('no database')
  const route = () => new Response(new ReadableStream({ pull: (out) => out.error(cause) }), sse)
  await expect(checkEndpoint(() => route, seeded)).rejects.toMatchObject({ code: 'subject_threw', cause })
})

test('a route that disconnects by failing its body passes', () =>
  checkEndpoint(
    (bus) => async (request) => {
      const reader = (await endpointWith()(bus)(request)).body?.getReader()
      let chunksLeft = 4
      async function pull(out: ReadableStreamDefaultController) {
        const chunk = chunksLeft-- > 0 ? (await reader?.read())?.value : undefined
        if (chunk) out.enqueue(chunk)
        else out.error(new Error('disconnected'))
      }
      return new Response(new ReadableStream({ pull }, { highWaterMark: 0 }), sse)
    },
    lenient,
  ))

test('a route that writes frames without formatting them is told so', async () => {
  const route = () =>
    new Response(new ReadableStream({ pull: (out) => out.enqueue({ type: 'message' }) }), sse)
  await expect(checkEndpoint(() => route, seeded)).rejects.toThrow('each chunk of the response body must')
})

test.each([
  ['states', 'state'],
  ['numRun', 'numRuns'],
])('the misspelled parameter %s logs a warning', async (name, intended) => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  await checkEndpoint(endpointWith(), { ...lenient, numRuns: 1, [name]: 1 })
  expect(warn.mock.calls).toEqual([[expect.stringContaining(`Did you mean "${intended}"?`)]])
})

test('an infinite timeout never expires', () =>
  checkEndpoint(endpointWith(), { ...lenient, timeout: Infinity }))
