/* What a client asks for, whichever server received the request. */

import { CURSOR_PARAM, POLL_PARAM, type StreamParam } from '../../protocol/stream-params.ts'
import { type Cursor, parseCursor } from '../../wire/last-event-id/index.ts'
import { cursorOnBus } from './view.ts'

/** Below the idle timeout of common load balancers. */
const MAX_POLL_MS = 25_000

export class SseRequest {
  readonly method: string | undefined
  readonly query: URLSearchParams
  readonly header: (name: string) => unknown

  constructor(
    { method, url }: { readonly method?: string | undefined; readonly url?: string | undefined },
    header: (name: string) => unknown,
  ) {
    this.method = method
    this.query = new URLSearchParams(url?.replace(/#.*/s, '').replace(/^[^?]*/, ''))
    this.header = header
  }

  /** How long a poll may wait for an event. Undefined if the client wants a stream. */
  get pollMs(): number | undefined {
    const value = `${this.param(POLL_PARAM)}`
    return /^\d+$/.test(value) ? Math.min(Number(value), MAX_POLL_MS) : undefined
  }

  /**
   * The cursor as it was sent. On another origin, our clients resume under the default name even if the route has renamed the parameter,
   * which may still hold their start position. A value without an epoch may mean something else to such a route.
   */
  cursor(renamed: string = CURSOR_PARAM.query): unknown {
    const isResuming = parseCursor(this.query.get(CURSOR_PARAM.query))?.epoch !== undefined
    return this.param(isResuming ? CURSOR_PARAM : { ...CURSOR_PARAM, query: renamed })
  }

  /** The header wins, even an invalid one. */
  param({ header, query }: StreamParam): unknown {
    return this.header(header) || this.query.get(query)
  }
}

/** What a client asks of one bus. */
export interface StreamClient {
  readonly cursor: Cursor | undefined
  /** A value that is no cursor, fit for a log. */
  readonly invalid: string | undefined
  readonly isPoll: boolean
  readonly wantsEphemeral: boolean
}

/** Parses a cursor as it was sent, for a bus with this epoch. */
export function readClientCursor(
  value: unknown,
  epoch: string,
  view: string | undefined,
): Pick<StreamClient, 'cursor' | 'invalid'> {
  let invalid: string | undefined
  const sent = parseCursor(value, (text) => {
    invalid = text
  })
  return { cursor: sent && view !== undefined ? cursorOnBus(sent, epoch, view) : sent, invalid }
}
