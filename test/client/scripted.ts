/** Clients whose responses a test writes by hand, on a fake clock and without jitter. */

import { afterEach, beforeEach, vi } from 'vitest'
import { type ConnectBusOptions, connectBus, type SseRetry } from '../../src/client/index.ts'
import { type FakeExchange, fakeServer } from '../support/client/server.ts'
import { pass } from '../support/clock.ts'
import { Recording } from '../support/http/channels.ts'

export const ENDPOINT = 'http://test/'

export function useClockWithoutJitter(): void {
  beforeEach(() => {
    vi.useFakeTimers()
    vi.spyOn(Math, 'random').mockReturnValue(0)
  })
  afterEach(() => {
    vi.restoreAllMocks()
    vi.unstubAllGlobals()
    vi.useRealTimers()
  })
}

export class Script {
  readonly #server = fakeServer()
  readonly #answered = new Set<FakeExchange>()
  readonly fetch = this.#server.fetch
  readonly requests = this.#server.exchanges

  get last(): FakeExchange {
    return this.requests.at(-1) as FakeExchange
  }

  /** How long the last request lets the server wait. Undefined if it asks for a stream. */
  get pollMs(): number | undefined {
    const value = this.last.headers.get('sse-poll') ?? new URL(this.last.url).searchParams.get('ssePoll')
    return value === null ? undefined : Number(value)
  }

  /** Sends one chunk in response to the last request, or only the headers. */
  async send(...texts: string[]): Promise<void> {
    await pass(0)
    if (!this.#answered.has(this.last)) this.last.answer()
    this.#answered.add(this.last)
    if (texts.length > 0) this.last.send(texts.join(''))
    await pass(0)
  }

  /** Like `send`, and ends the response. */
  async finish(...texts: string[]): Promise<void> {
    await this.send(...texts)
    this.last.end()
    await settle()
  }

  async refuse(status: number, headers?: HeadersInit): Promise<void> {
    await pass(0)
    this.last.refuse(status, headers)
    await settle()
  }

  /** Milliseconds until the next request. */
  untilNext(): Promise<number> {
    const count = this.requests.length
    return msUntil(() => this.requests.length > count)
  }

  /** Milliseconds until the client gives up the last request. */
  untilAborted(): Promise<number> {
    const { last } = this
    return msUntil(() => last.aborted)
  }
}

/** Runs everything that needs no timer. */
export async function settle(): Promise<void> {
  for (let turn = 0; turn < 100; turn++) await undefined
}

/** Runs timers until the condition holds. Resolves with `Infinity` if it never does. */
export async function msUntil(condition: () => boolean): Promise<number> {
  const start = Date.now()
  await settle()
  for (let timers = 0; !condition(); timers++) {
    if (vi.getTimerCount() === 0 || timers === 2000) return Infinity
    vi.advanceTimersToNextTimer()
    await settle()
  }
  return Date.now() - start
}

/** A stream that is read all the time. */
export function follow(source: Parameters<typeof connectBus>[0], options: ConnectBusOptions) {
  const retries: SseRetry[] = []
  const stream = connectBus(source, { onRetry: (retry) => retries.push(retry), ...options })
  return { stream, retries, reader: new Recording(stream) }
}

/** A stream with a server of its own. */
export function scripted(options: ConnectBusOptions = {}, url = ENDPOINT) {
  const server = new Script()
  return { server, ...follow(url, { fetch: server.fetch, ...options }) }
}

/** A whole poll response. */
export function pollText(blocks = '', result = 'done', openMs = 0): string {
  return `: poll\n\n${blocks}: poll ${result} ${openMs}\n\n`
}

export const REPLAYED =
  'event: replay_complete\ndata: {"v":1,"type":"replay_complete","data":{"replayedCount":0}}\n\n'
