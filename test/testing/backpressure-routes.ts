/* Routes that differ only in how they treat a full buffer, and the verdicts on them. */

import { EventEmitter, once } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { vi } from 'vitest'
import type { EventBus, Frame, SubscribeOptions } from '../../src/index.ts'
import { checkEndpoint, type EndpointParameters } from '../../src/testing/index.ts'
import { parseCursor } from '../../src/wire/last-event-id/index.ts'
import { formatSseFrame } from '../../src/wire/sse/index.ts'

export const HEADERS = { 'content-type': 'text/event-stream' }
export type Factory = Parameters<typeof checkEndpoint>[0]

/** A response of either kind. It emits `drain` and `close`. */
export interface Sink {
  readonly events: EventEmitter
  buffered(): number
  /** Returns whether there is room for more. */
  write(frame: Frame): boolean
  destroy(): void
}

export type Serve = (
  bus: EventBus,
) => (sink: Sink, cursor: ReturnType<typeof parseCursor>) => Promise<unknown>

export const KINDS: [string, (serve: Serve) => Factory][] = [
  [
    'Node',
    (serve) => (bus) => {
      const handle = serve(bus)
      return async (req: IncomingMessage, res: ServerResponse) => {
        const sink: Sink = {
          events: res.writeHead(200, HEADERS),
          buffered: () => res.writableLength,
          write: (frame) => res.write(formatSseFrame(frame)),
          destroy: () => res.destroy(),
        }
        await handle(sink, parseCursor(req.headers['last-event-id']))
        res.end()
      }
    },
  ],
  [
    'fetch',
    (serve) => (bus) => {
      const handle = serve(bus)
      return (request: Request) => {
        const events = new EventEmitter()
        const highWaterMark = 16_384
        function start(out: ReadableStreamDefaultController): void {
          const sink: Sink = {
            events,
            buffered: () => highWaterMark - Number(out.desiredSize),
            write(frame) {
              out.enqueue(Buffer.from(formatSseFrame(frame)))
              return Number(out.desiredSize) > 0
            },
            destroy() {
              out.error(new Error('too slow'))
              events.emit('close')
            },
          }
          handle(sink, parseCursor(request.headers.get('last-event-id')))
            .then(() => out.close())
            .catch(() => {})
        }
        const source = {
          start,
          pull: () => void events.emit('drain'),
          cancel: () => void events.emit('close'),
        }
        return new Response(new ReadableStream(source, new ByteLengthQueuingStrategy({ highWaterMark })), {
          headers: HEADERS,
        })
      }
    },
  ],
]

export type Send = (sink: Sink, frame: Frame) => unknown

export const ignores: Send = (sink, frame) => sink.write(frame)
export const waits: Send = (sink, frame) => sink.write(frame) || once(sink.events, 'drain')
export const disconnectsAt =
  (bytes: number): Send =>
  (sink, frame) =>
    sink.buffered() > bytes ? sink.destroy() : sink.write(frame)

/** Subscribes for each client, and awaits `send` for each frame. */
export const loop =
  (send: Send, options?: SubscribeOptions): Serve =>
  (bus) =>
  async (sink, cursor) => {
    const frames = bus.subscribe({ ...cursor, ...options })
    sink.events.on('close', () => frames.return())
    for await (const frame of frames) await send(sink, frame)
  }

/** `passed`, the warning, or the code and the cause of the failure. */
export async function verdictOf(factory: Factory, parameters: EndpointParameters): Promise<string> {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  try {
    await checkEndpoint(factory, { seed: 1, numRuns: 1, timeout: 10_000, strict: false, ...parameters })
    return warn.mock.calls.join('\n') || 'passed'
  } catch (error) {
    const { code, message } = error as { code: string; message: string }
    return message.split('\n').find((line) => line.startsWith(`${code}: `)) ?? code
  } finally {
    warn.mockRestore()
  }
}
