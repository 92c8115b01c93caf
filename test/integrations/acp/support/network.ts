/* The network between one page and a bridge in the same process: a `fetch` and a `WebSocket` that can fail or be slow. */

import type { AcpBridge, WebSocketConstructor } from '../../../../src/integrations/acp/index.ts'
import { reset } from '../../../support/acp/client.ts'
import { SocketEnd } from '../../../support/acp/wires.ts'

export const isSessionStream = ({ method = 'GET', headers }: RequestInit) =>
  method === 'GET' && new Headers(headers).has('acp-session-id')

export class Network {
  /** Bytes delivered to the page. */
  downloaded = 0
  /** Selects HTTP requests that fail although the network is up. */
  drops: (init: RequestInit) => boolean = () => false
  /** Carries each other HTTP request, and may delay or lose it or its response. `arrive` passes it to the bridge. */
  carry = (arrive: () => Promise<Response>, _init: RequestInit): Promise<Response> => arrive()
  blocksSubprotocols = false
  #isDown = false
  /** How many more reads or frames may reach the page. */
  #credit = Infinity
  readonly #server: { readonly bridge: AcpBridge }
  readonly #disconnects = new Set<() => void>()
  readonly #waiting: (() => void)[] = []

  constructor(server: { readonly bridge: AcpBridge }) {
    this.#server = server
  }

  /** Breaks every connection, and loses what is in transit. */
  goOffline(): void {
    this.#isDown = true
    for (const disconnect of this.#disconnects) disconnect()
    this.#disconnects.clear()
  }

  /** Refuses new connections, and tells the open ones nothing. */
  goSilent(): void {
    this.#isDown = true
  }

  goOnline(): void {
    this.#isDown = false
  }

  /** Lets only this many more reads or frames through. `Infinity` removes the limit. */
  throttle(credit: number): void {
    this.#credit = credit
    for (const deliver of this.#waiting.splice(0)) this.#whenAllowed(deliver)
  }

  readonly fetch = async (url: string, init: RequestInit): Promise<Response> => {
    init.signal?.throwIfAborted()
    if (this.#isDown || this.drops(init)) return reset()
    const response = await this.carry(() => this.#server.bridge.handleRequest(new Request(url, init)), init)
    if (!response.body || !response.headers.get('content-type')?.includes('event-stream')) return response
    const reader = response.body.getReader()
    if (this.#isDown) return reader.cancel().then(reset)
    const body = new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#disconnects.add(() => {
            controller.error(new TypeError('terminated'))
            reader.cancel().catch(() => {})
          })
        },
        pull: async (controller) => {
          const { done, value } = await reader.read()
          await new Promise<void>((resolve) => this.#whenAllowed(resolve))
          if (done) return controller.close()
          controller.enqueue(value)
          this.downloaded += value.length
        },
        cancel: (reason) => reader.cancel(reason),
      },
      { highWaterMark: 0 },
    )
    return new Response(body, response)
  }

  get WebSocket(): WebSocketConstructor {
    const connect = (client: SocketEnd, url: string, protocols: string[]) =>
      this.#connect(client, url, protocols)
    class ClientEnd extends SocketEnd {
      constructor(url: string, protocols: string[] = []) {
        super()
        void connect(this, url, protocols)
      }
    }
    return ClientEnd as unknown as WebSocketConstructor
  }

  async #connect(client: SocketEnd, url: string, protocols: string[]): Promise<void> {
    const headers = protocols.map((name): [string, string] => ['sec-websocket-protocol', name])
    const isBlocked = this.#isDown || (this.blocksSubprotocols && protocols.length > 0)
    const accept =
      !isBlocked &&
      (await this.#server.bridge.handleUpgrade(new Request(url.replace('ws', 'http'), { headers })))
    if (typeof accept !== 'function' || this.#isDown) {
      client.tell('close', { code: 1006, reason: '' })
      return
    }
    const server = Object.assign(new SocketEnd(), { other: client, readyState: 1, bufferedAmount: 0 })
    server.send = (data) => {
      if (server.readyState !== 1) return
      server.bufferedAmount += data.length
      this.#whenAllowed(() => {
        server.bufferedAmount -= data.length
        if (client.readyState > 1) return
        this.downloaded += data.length
        client.tell('message', { data })
      })
    }
    client.other = server
    this.#disconnects.add(() => client.close(1006))
    client.tell('open')
    accept(server)
  }

  #whenAllowed(deliver: () => void): void {
    if (this.#credit > 0) {
      this.#credit--
      deliver()
    } else this.#waiting.push(deliver)
  }
}
