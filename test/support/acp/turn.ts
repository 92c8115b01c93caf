/** A turn of 500 chunks, with a permission request in the middle and a response at the end, through an unreliable network. */

import { onTestFinished } from 'vitest'
import {
  type AcpBridgeOptions,
  createAcpBridge,
  createAcpHttpStream,
  type MessageStream,
} from '../../../src/integrations/acp/index.ts'
import { toNodeHandler } from '../../../src/server/node/index.ts'
import { serve } from '../http/server.ts'
import type { Fate } from '../network/chaos-plan.ts'
import { chaosProxy } from '../network/chaos-proxy.ts'
import { settle, within } from '../until.ts'
import { type Message, permission, update } from './agent.ts'

export const CHUNKS = 500

/** An agent that runs each prompt as a turn of `CHUNKS` chunks, as fast as the bridge reads. */
export class TurnAgent {
  readonly stream: MessageStream
  /** The texts of the prompts that it has run. */
  readonly prompts: string[] = []
  /** The responses to its requests. */
  readonly responses: Message[] = []
  #send: (message: Message) => Promise<void>
  #onResponse = new Map<unknown, () => void>()
  #sessions = 0

  constructor() {
    const out = new TransformStream<Message, Message>()
    const writer = out.writable.getWriter()
    this.#send = (message) => writer.write({ jsonrpc: '2.0', ...message }).catch(() => {})
    this.stream = {
      readable: out.readable,
      writable: new WritableStream<Message>({ write: (message) => this.#receive(message) }),
    }
  }

  #receive({ id, method, params, result }: Message): void {
    if (method === undefined) {
      this.responses.push({ id, result })
      this.#onResponse.get(id)?.()
    } else if (method === 'initialize') void this.#send({ id, result: { protocolVersion: 1 } })
    else if (method === 'session/new') void this.#send({ id, result: { sessionId: `s${++this.#sessions}` } })
    else if (method === 'session/prompt') void this.#turn(id, params)
  }

  async #turn(id: unknown, { sessionId, prompt }: Message): Promise<void> {
    this.prompts.push(prompt[0].text)
    for (let n = 1; n <= CHUNKS; n++) {
      if (n === CHUNKS / 2) {
        const requestId = `permission of ${sessionId}`
        const responded = new Promise<void>((resolve) => this.#onResponse.set(requestId, resolve))
        await this.#send({
          id: requestId,
          method: 'session/request_permission',
          params: permission(sessionId),
        })
        await responded
      }
      await this.#send({ method: 'session/update', params: update(sessionId, `${n}`) })
    }
    await this.#send({ id, result: { stopReason: 'end_turn' } })
  }
}

export interface Turn {
  /** Everything that the client has read in its session, in order: the texts of chunks, `permission`, `response`, and notifications. */
  readonly read: string[]
  /** How often the agent ran the prompt. */
  readonly runs: number
  /** How many responses the agent got to its request. */
  readonly responses: number
}

/** The whole turn, as `Turn.read` has it. */
export const WHOLE: readonly string[] = [
  ...Array.from({ length: CHUNKS / 2 - 1 }, (_, n) => `${n + 1}`),
  'permission',
  ...Array.from({ length: CHUNKS / 2 + 1 }, (_, n) => `${n + CHUNKS / 2}`),
  'response',
]

export interface Network {
  readonly agents: TurnAgent[]
  /** How many connections the proxy has dropped. */
  readonly disconnects: number
  /**
   * Runs one turn over a connection of its own. After `initialize`, which clients must not send twice, a proxy
   * drops the requests as `nextFate` says.
   */
  turn(nextFate: () => Fate | undefined, client?: object): Promise<Turn>
}

export async function network(options: Partial<AcpBridgeOptions> = {}): Promise<Network> {
  const agents: TurnAgent[] = []
  const bridge = createAcpBridge({
    connectAgent() {
      const agent = new TurnAgent()
      agents.push(agent)
      return agent.stream
    },
    heartbeatMs: 100,
    ...options,
  })
  onTestFinished(() => bridge.close())
  const server = await serve(toNodeHandler(bridge.handleRequest), { readsBody: true })
  // Each request has a connection, and a fate, of its own.
  ;(server.server as import('node:http').Server).maxRequestsPerSocket = 1
  let disconnects = 0
  return {
    agents,
    get disconnects() {
      return disconnects
    },
    async turn(nextFate, client = {}) {
      let armed = false
      const retries: string[] = []
      const received: string[] = []
      const proxy = await chaosProxy(server.port, () => (armed ? nextFate() : undefined))
      const stream = createAcpHttpStream(`${proxy.url}acp`, {
        retryMs: 1,
        // On a busy machine, requests time out by themselves. Without a backoff, their retries would keep it that busy.
        maxRetryMs: 2000,
        idleTimeoutMs: 400,
        connectTimeoutMs: 1000,
        onRetry: ({ error }) => void retries.push(`${error}`),
        ...client,
      })
      const writer = stream.writable.getWriter()
      const reader = stream.readable.getReader()
      // A message that cannot be sent fails the stream, and so `until`.
      const send = (message: Message) => void writer.write({ jsonrpc: '2.0', ...message }).catch(() => {})
      const until = async (condition: (message: Message) => boolean): Promise<Message> => {
        for (;;) {
          const { done, value } = await reader.read()
          if (done) throw new Error(`the stream ended; read: ${read}`)
          received.push(JSON.stringify(value))
          if (condition(value)) return value
        }
      }
      const read: string[] = []
      const note = ({ id, method, params }: Message) => {
        if (method === 'session/update') read.push(params.update.content.text)
        else if (method === 'session/request_permission') read.push('permission')
        else if (method !== undefined) read.push(`${method} ${params.reason ?? params.code}`)
        else if (id === 2) read.push('response')
      }
      const all = async () => {
        send({ id: 0, method: 'initialize', params: { protocolVersion: 1 } })
        await until(({ id }) => id === 0)
        const agent = agents.at(-1) as TurnAgent
        armed = true
        send({ id: 1, method: 'session/new', params: { cwd: '/', mcpServers: [] } })
        const { result } = await until(({ id }) => id === 1)
        const { sessionId } = result
        send({
          id: 2,
          method: 'session/prompt',
          params: { sessionId, prompt: [{ type: 'text', text: 'go' }] },
        })
        await until((message) => {
          note(message)
          if (message.method === 'session/request_permission') {
            const outcome = { outcome: 'selected', optionId: 'yes' }
            send({ id: message.id, result: { outcome } })
          }
          return message.id === 2
        })
        // Whatever still comes after the response is read, too.
        const rest = until((message) => {
          note(message)
          return false
        }).catch(() => {})
        await settle(10)
        await writer.close()
        await rest
        return { read, runs: agent.prompts.length, responses: agent.responses.length }
      }
      return within(all(), 'the turn to end', 45_000)
        .catch((error) => {
          void writer.abort().catch(() => {})
          const state = { read: read.length, received: received.slice(-3), retries: retries.slice(-10) }
          throw new Error(`${error.message}\n${JSON.stringify(state, null, 2)}`)
        })
        .finally(() => {
          disconnects += proxy.cuts
          return proxy.close()
        })
    },
  }
}
