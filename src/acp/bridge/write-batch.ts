/*
 * Writes the WebSocket frames of one tick with one system call. `ws` makes a call per frame, which takes half of the CPU time of a
 * notification.
 */

import type { ServerWebSocket } from './socket.ts'

interface Corkable {
  cork(): void
  uncork(): void
}

interface Runtime {
  readonly process?: { nextTick?(callback: () => void): void }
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
    if (this.#isCorked || !this.#tcpSocket) return
    const { process } = globalThis as Runtime
    if (!process?.nextTick) return
    this.#isCorked = true
    this.#tcpSocket.cork()
    process.nextTick(() => this.flush())
  }

  flush(): void {
    if (!this.#isCorked) return
    this.#isCorked = false
    this.#tcpSocket?.uncork()
  }
}
