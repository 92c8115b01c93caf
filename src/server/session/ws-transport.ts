import { check, wrongType } from '../../util/check.ts'
import { markOpaque } from '../../util/mark-opaque.ts'
import { after } from '../../util/timer.ts'
import { type TransportStream, transportClosedError } from '../stream/transport.ts'

/** What this package needs of a WebSocket. A standard `WebSocket` and a socket of the `ws` package both qualify. */
export interface WebSocketLike {
  /** 0 while connecting, 1 when open, 2 while closing, 3 when closed. */
  readonly readyState: number
  /** Bytes queued for sending. Above 64 KiB, backpressure applies, unless the socket calls `onSent`. */
  readonly bufferedAmount?: number
  /** Sends a text frame. A socket with an `on` method is treated as a `ws` socket, and must call `onSent`. */
  send(data: string, onSent?: (error?: Error | null) => void): void
  /** Starts the closing handshake. A `close` event must follow. */
  close(code?: number, reason?: string): void
  /** Registers a listener for the rest of the socket's life. */
  addEventListener(type: 'open' | 'close' | 'error', listener: () => void): void
}

/** `readyState` of an open socket. Lower: it is connecting. Higher: it is closing or closed. */
const OPEN = 1

/** A send is taken once the platform's socket holds no more bytes than this. */
const MAX_BUFFERED_BYTES = 65_536
/** How often `bufferedAmount` is read, since the platform's socket has no event for it. */
const BUFFER_CHECK_MS = 20

const NORMAL_CLOSURE = 1000
/** The first code that applications may use (RFC 6455, section 7.4.2). */
const CLOSED_WITH_REASON = 4000
/** The length of the longest reason that fits into a close frame (RFC 6455, section 5.5). */
const MAX_REASON_BYTES = 123

/**
 * Wraps a WebSocket as a session transport. Each message is a JSON text frame. By default an event has its `id` but no
 * epoch, so a restart goes unnoticed and skips events: add the full cursor in the session's `translate`.
 *
 * `send` resolves when the message is written (`ws`) or the send buffer is low (standard WebSocket). It rejects with
 * `code: 'transport_closed'` if the socket is closing or closed. A close reason is sent with code 4000, truncated to
 * 123 bytes; without one, the code is 1000. Throws a `TypeError` if `socket` is not a WebSocket.
 *
 * @example
 * ```ts
 * import { formatCursor, parseCursor } from 'resumable-bus/last-event-id'
 * import { ResumableSession, wsTransport } from 'resumable-bus/session'
 * import type { WebSocket } from 'ws'
 *
 * const session = new ResumableSession({
 *   id: 'ada:1',
 *   bus,
 *   graceMs: 60_000,
 *   translate: (frame) =>
 *     frame.id === undefined ? frame : { ...frame, cursor: formatCursor({ epoch: bus.epoch, id: frame.id }) },
 * })
 *
 * function onConnection(socket: WebSocket, url: URL): void {
 *   const cursor = parseCursor(url.searchParams.get('cursor'))
 *   session.attach(wsTransport(socket), { lastEventId: cursor?.id ?? 0, epoch: cursor?.epoch })
 * }
 * ```
 */
export function wsTransport(socket: WebSocketLike): TransportStream {
  for (const name of ['send', 'close', 'addEventListener'] as const) {
    if (typeof check('socket', socket, 'object')[name] !== 'function')
      throw wrongType('socket', 'a WebSocket', socket)
  }
  return new WebSocketTransport(socket)
}

export class WebSocketTransport implements TransportStream {
  readonly closed: Promise<void>
  readonly #socket: WebSocketLike
  /** The socket is one of `ws`, which calls back when a message has left. */
  readonly #callsBack: boolean
  #isClosed = false
  /** Ends the waits of sends. All are called when the socket opens or closes. */
  readonly #endWaits = new Set<() => void>()

  constructor(socket: WebSocketLike) {
    markOpaque(this)
    this.#socket = socket
    this.#callsBack = typeof (socket as { on?: unknown }).on === 'function'
    this.closed = new Promise((resolve) => {
      if (this.isClosed) resolve()
      const onClosed = () => {
        this.#isClosed = true
        this.#wakeSends()
        resolve()
      }
      socket.addEventListener('open', () => this.#wakeSends())
      socket.addEventListener('close', onClosed)
      // Some `WebSocket` classes fire no `close` after a failed handshake.
      socket.addEventListener('error', onClosed)
    })
  }

  /**
   * Also true where other code has closed the socket: the platform's then drops messages without an error.
   */
  get isClosed(): boolean {
    return this.#isClosed || this.#socket.readyState > OPEN
  }

  async send(message: unknown): Promise<void> {
    await this.sendText(JSON.stringify(message) ?? 'null')
  }

  /** Sends a message whose JSON was made before. */
  async sendText(text: string): Promise<void> {
    if (this.#socket.readyState < OPEN) await this.#wait(() => {})
    if (this.isClosed) throw transportClosedError()
    const hasLeft = this.#callsBack ? await this.#sendWithCallback(text) : await this.#sendAndWatch(text)
    if (!hasLeft) throw transportClosedError()
  }

  close(reason?: string): void {
    if (this.isClosed) return
    this.#isClosed = true
    if (reason === undefined) this.#socket.close(NORMAL_CLOSURE)
    else this.#socket.close(CLOSED_WITH_REASON, clipped(reason))
  }

  async #sendWithCallback(text: string): Promise<boolean> {
    let hasLeft = false
    await this.#wait((done) =>
      this.#socket.send(text, (error) => {
        hasLeft = !error
        done()
      }),
    )
    return hasLeft
  }

  async #sendAndWatch(text: string): Promise<boolean> {
    this.#socket.send(text)
    while (!this.isClosed && (this.#socket.bufferedAmount ?? 0) > MAX_BUFFERED_BYTES) {
      await this.#wait((done) => after(BUFFER_CHECK_MS, done))
    }
    return !this.isClosed
  }

  /** Waits until `begin` has called back, or the socket opens or closes. */
  #wait(begin: (done: () => void) => void): Promise<void> {
    return new Promise((resolve) => {
      const done = () => {
        this.#endWaits.delete(done)
        resolve()
      }
      this.#endWaits.add(done)
      begin(done)
    })
  }

  #wakeSends(): void {
    for (const done of this.#endWaits) done()
  }
}

/** As much of the reason as fits, cut between characters. */
function clipped(reason: string): string {
  const { read } = new TextEncoder().encodeInto(reason, new Uint8Array(MAX_REASON_BYTES))
  return reason.slice(0, read)
}
