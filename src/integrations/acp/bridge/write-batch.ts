/*
 * Writes the WebSocket frames of one tick with one system call. `ws` makes a call per frame, which takes half of the CPU time of a
 * notification.
 */

import type { ServerWebSocket } from './socket.ts'

interface Corkable {
  readonly writable: boolean
  readonly writableLength: number
  write(data: string, callback: () => void): unknown
  cork(): void
  uncork(): void
}

export class WriteBatch {
  /** Undefined for a native WebSocket, whose frames are then written as they are sent. */
  readonly #tcpSocket: Corkable | undefined
  #isCorked = false

  constructor(webSocket: ServerWebSocket) {
    // `ws` has no public way to reach its TCP socket.
    const { _socket: socket } = webSocket as { _socket?: Corkable | null }
    if (typeof socket?.cork === 'function') this.#tcpSocket = socket
  }

  /** Holds back the following frames until `flush`, or until all pending microtasks have run. */
  begin(): void {
    const socket = this.#tcpSocket
    // A socket with a backlog batches by itself, and corking it would hold back the write below forever.
    if (this.#isCorked || !socket?.writable || socket.writableLength > 0) return
    // An empty write calls back at the end of the tick, which this entry point has no other way to await.
    socket.write('', () => this.flush())
    socket.cork()
    this.#isCorked = true
  }

  flush(): void {
    if (!this.#isCorked) return
    this.#isCorked = false
    this.#tcpSocket?.uncork()
  }
}
