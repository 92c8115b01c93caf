/** The client of this package on either transport, with a bridge in the same process and a network that the test can disconnect. */

import {
  type AcpHttpStreamOptions,
  createAcpWebSocketStream,
  type WebSocketConstructor,
} from '../../../src/integrations/acp/index.ts'
import type { Scene } from './bridge.ts'
import { clientOf, interruptible, type User, userOf } from './client.ts'

export interface Network {
  /** Returns true to fail each attempt to connect. Over HTTP, each session has a stream of its own. */
  down: (session: string | null) => boolean
  disconnect(): void
}

export type ClientOptions = Pick<
  AcpHttpStreamOptions,
  | 'state'
  | 'retryMs'
  | 'maxRetryMs'
  | 'maxRetries'
  | 'idleTimeoutMs'
  | 'maxBufferSize'
  | 'onRetry'
  | 'onError'
>

type Connect = (server: Pick<Scene, 'bridge'>, options?: ClientOptions) => { user: User; network: Network }

const overHttp: Connect = (server, options) => {
  const user = clientOf(server, options)
  return { user, network: interruptible(user) }
}

/** One end of a WebSocket. */
export class SocketEnd extends EventTarget {
  readyState = 0
  other!: SocketEnd

  tell(type: string, details: object = {}): void {
    queueMicrotask(() => {
      if (type === 'open') this.readyState = 1
      if (type === 'close') this.readyState = 3
      this.dispatchEvent(Object.assign(new Event(type), details))
    })
  }

  send(data: string): void {
    if (this.readyState === 1) this.other.tell('message', { data })
  }

  close(code = 1005, reason = ''): void {
    if (this.readyState > 1) return
    this.readyState = 2
    this.other?.tell('close', { code, reason })
    this.tell('close', { code, reason })
  }
}

export interface SocketNetwork extends Network {
  /** What the client sends from now on is lost, until the next disconnect. */
  swallow(): void
}

export function overWebSocket(
  server: Pick<Scene, 'bridge'>,
  options: ClientOptions = {},
): { user: User; network: SocketNetwork } {
  let last: SocketEnd | undefined
  const network: SocketNetwork = {
    down: () => false,
    disconnect: () => last?.close(1006),
    swallow() {
      if (last) last.send = () => {}
    },
  }
  class ClientEnd extends SocketEnd {
    constructor(url: string) {
      super()
      void this.#connect(new Request(url.replace('ws', 'http')))
    }

    async #connect(request: Request): Promise<void> {
      const accept = network.down(null) ? undefined : await server.bridge.handleUpgrade(request)
      if (typeof accept !== 'function') {
        this.tell('close', { code: 1006, reason: '' })
        return
      }
      last = this
      this.other = new SocketEnd()
      this.other.other = this
      this.other.readyState = 1
      accept(this.other)
      this.tell('open')
    }
  }
  const WebSocket = ClientEnd as unknown as WebSocketConstructor
  const settings = { WebSocket, retryMs: 1, maxRetryMs: 5, ...options }
  return { user: userOf(createAcpWebSocketStream('http://host/acp', settings)), network }
}

export const TRANSPORTS: [name: string, connect: Connect][] = [
  ['HTTP', overHttp],
  ['WebSocket', overWebSocket],
]
