/* One process of the server that `checkConsumer` supplies: a bus, served as a single stream or as any number of channels. */

import type { BusEvent, PublishInput } from '../core/api/event.ts'
import { EventBus } from '../core/bus.ts'
import { CHANNELS_PARAM, type ChannelEntry } from '../protocol/channels.ts'
import { parseEntries } from '../server/web/channels/channel-request.ts'
import { channelsResponse, type SseStreamOptions, sseResponse } from '../server/web/index.ts'
import { STREAM_RULES } from '../server/web/options.ts'
import { readClientCursor, SseRequest } from '../server/web/request.ts'
import { isThenable } from '../util/check.ts'
import { invalidArgument } from '../util/errors.ts'
import { plainOptions } from '../util/instance-options.ts'
import { busOptionsFor, failUnlessHarmless } from './bus-options.ts'
import type { RequestHandler } from './faulty-fetch.ts'
import { nextTurn, type Trial } from './property.ts'
import { show } from './values.ts'

export class ConsumerServer {
  readonly published: BusEvent[] = []
  readonly #bus: EventBus
  readonly #options: SseStreamOptions
  readonly #trial: Trial

  constructor(
    settings: { readonly ringSize: number; readonly epoch?: string },
    optionsFor: (bus: EventBus) => SseStreamOptions | undefined,
    trial: Trial,
  ) {
    this.#trial = trial
    this.#bus = new EventBus({ ...busOptionsFor(trial), ...settings })
    trial.defer(() => this.#bus.close({ drain: false }))
    const given = optionsFor(this.#bus)
    if (isThenable(given))
      throw invalidArgument('streamOptions must be synchronous, but it returned a promise')
    this.#options = {
      retryMs: 1,
      from: given?.snapshot ? undefined : 'earliest',
      ...plainOptions(given ?? {}, STREAM_RULES),
    }
  }

  get sendsSnapshots(): boolean {
    return Boolean(this.#options.snapshot)
  }

  /** Publishes the events, the last `liveCount` of them after the first request, and then ends or closes the bus. */
  start(events: readonly PublishInput[], liveCount: number, ending: 'end' | 'close'): RequestHandler {
    const unpublished = [...events]
    this.#publish(unpublished.splice(0, events.length - liveCount))
    const finish = () => {
      this.#publish(unpublished.splice(0))
      this.#bus[ending]()
    }
    return async (request) => {
      // Only after the consumer has begun to read. Otherwise a snapshot would hold every event, and its reducer would never run.
      if (!this.#bus.ended) nextTurn().then(finish).catch(this.#trial.fail)
      try {
        const list =
          request.method === 'POST'
            ? await request.text()
            : new URL(request.url).searchParams.get(CHANNELS_PARAM)
        const entries = list && channelsIn(list)
        return entries ? await this.#serveChannels(request, entries) : this.#serveStream(request)
      } catch (error) {
        // The consumer would take an invalid option for a network error, and retry.
        this.#trial.fail(error)
        throw error
      }
    }
  }

  #publish(inputs: readonly PublishInput[]): void {
    if (inputs.length > 0) this.#trial.step(`publish ${show(inputs)}`)
    for (const input of inputs) {
      const event = this.#bus.publish(input)
      if (event) this.published.push(event)
      else this.#trial.fail(invalidArgument(`events has an input that publish refuses: ${show(input)}`))
    }
  }

  /** `from: 'earliest'` announces no gap, so a client without a cursor could not know that it lacks the first events. */
  get #needsCursor(): boolean {
    return this.#options.from === 'earliest' && this.#bus.earliestAvailableId > 1
  }

  #serveStream(request: Request): Response {
    const { headers, url } = request
    const hasCursor = () =>
      new SseRequest({ url }, (name) => headers.get(name)).cursor(this.#options.lastEventIdParam)
    if (this.#needsCursor && !hasCursor()) headers.set('last-event-id', '0')
    return sseResponse(this.#bus, request, this.#options)
  }

  #serveChannels({ url, headers, signal }: Request, entries: readonly ChannelEntry[]): Promise<Response> {
    const list = entries.map(([name, cursor, ...rest]) => [
      name,
      cursor || (this.#needsCursor ? '0' : ''),
      ...rest,
    ])
    const withList = new URL(url)
    withList.searchParams.set(CHANNELS_PARAM, JSON.stringify(list))
    const { retryMs, heartbeatMs, maxDurationMs, headers: responseHeaders, ...source } = this.#options
    return channelsResponse(
      () => ({ ...source, bus: this.#bus }),
      new Request(withList, { headers, signal }),
      {
        retryMs,
        heartbeatMs,
        maxDurationMs,
        headers: responseHeaders,
        onError: (error) => failUnlessHarmless(this.#trial, error),
      },
    )
  }
}

/** Undefined for a consumer's own parameter or body, which may look similar. */
function channelsIn(list: string): readonly ChannelEntry[] | undefined {
  const entries = parseEntries(list, Infinity)
  return Array.isArray(entries) &&
    entries.every(([, cursor]) => !cursor || readClientCursor(cursor, '', undefined).cursor)
    ? entries
    : undefined
}
