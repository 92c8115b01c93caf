/** Rooms behind a channel endpoint, proxies in front of it, and readers. All in process. */

import { onTestFinished } from 'vitest'
import { type ConnectChannelsOptions, connectChannels, type SseStream } from '../../../src/client/index.ts'
import { BusRegistry, EventBus, type EventBusOptions, type Frame } from '../../../src/index.ts'
import {
  type ChannelResolver,
  channelsResponse,
  type ServeChannelsOptions,
} from '../../../src/server/web/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'

export type Handler = (request: Request) => Response | Promise<Response>

/** Passes a response on only when it is complete. With `'body'`, the head goes ahead. */
export function buffering(handler: Handler, what: 'everything' | 'body' = 'everything'): Handler {
  return async (request) => {
    const response = await handler(request)
    if (!response.body) return response
    const whole = response.arrayBuffer()
    if (what === 'everything') return new Response(await whole, response)
    const body = new ReadableStream({
      async pull(controller) {
        controller.enqueue(new Uint8Array(await whole))
        controller.close()
      },
    })
    return new Response(body, response)
  }
}

export class ChannelSite {
  readonly rooms: BusRegistry
  readonly requests: Request[] = []
  resolve: ChannelResolver = (name) => ({ bus: this.rooms.get(name) })
  options: ServeChannelsOptions = {}

  constructor(busOptions: EventBusOptions = {}) {
    this.rooms = new BusRegistry({ idleMs: 0, create: () => new EventBus(busOptions) })
  }

  readonly handle: Handler = (request) => {
    this.requests.push(request)
    return channelsResponse(this.resolve, request, this.options)
  }

  /** Closed after the test. */
  connect(options: ConnectChannelsOptions = {}) {
    const events = connectChannels('/events', {
      fetch: faultyFetch((request) => this.handle(request)),
      ...options,
    })
    onTestFinished(events.close)
    return events
  }

  say(name: string, data: unknown = name): void {
    this.rooms.get(name).publish({ type: 'said', data })
  }

  subscribers(name: string): number {
    return this.rooms.get(name).subscriberCount
  }
}

/** Reads a stream to its end in the background. */
export class Recording {
  readonly frames: Frame[] = []
  /** `'done'`, or the error of the loop. */
  outcome: unknown

  constructor(stream: SseStream<Frame>) {
    onTestFinished(stream.close)
    void this.#read(stream)
  }

  /** The ID of each event, and the type of each control frame. */
  get shown(): (number | string)[] {
    return this.frames.map(({ id, type }) => id ?? type)
  }

  get data(): unknown[] {
    return this.frames.flatMap(({ id, data }) => (id === undefined ? [] : [data]))
  }

  async #read(stream: SseStream<Frame>): Promise<void> {
    try {
      for await (const frame of stream) this.frames.push(frame)
      this.outcome = 'done'
    } catch (error) {
      this.outcome = error
    }
  }
}
