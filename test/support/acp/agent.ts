/** Agents for the tests of ACP: one built with the official SDK, and one whose messages are written by the test. */

import { type AgentApp, agent } from '@agentclientprotocol/sdk'
import type { MessageStream } from '../../../src/integrations/acp/index.ts'
import { until } from '../until.ts'

// biome-ignore lint/suspicious/noExplicitAny: tests look into messages of any shape.
export type Message = any

/** An app of the SDK as the two streams that a bridge connects. */
export function connected(app: AgentApp): MessageStream {
  const toAgent = new TransformStream()
  const fromAgent = new TransformStream()
  app.connect({ readable: toAgent.readable, writable: fromAgent.writable })
  return { readable: fromAgent.readable, writable: toAgent.writable }
}

export const update = (sessionId: string, text: string) => ({
  sessionId,
  update: { sessionUpdate: 'agent_message_chunk' as const, content: { type: 'text' as const, text } },
})

export const permission = (sessionId: string) => ({
  sessionId,
  toolCall: { toolCallId: 'call-1', title: 'rm -rf' },
  options: [{ optionId: 'yes', name: 'Yes', kind: 'allow_once' as const }],
  _meta: { requestId: 'permission-1' },
})

/** Streams as many chunks as the prompt says (`20`), and asks for a permission in the middle. `wait` waits to be cancelled. */
export function scriptedAgent(): AgentApp {
  let sessions = 0
  const cancelled = new Map<string, () => void>()
  return agent()
    .onRequest('initialize', () => ({ protocolVersion: 1, agentCapabilities: { loadSession: true } }))
    .onRequest('session/new', () => ({ sessionId: `session-${++sessions}` }))
    .onRequest('session/load', async ({ client, params }) => {
      for (const text of ['old 1', 'old 2'])
        await client.notify('session/update', update(params.sessionId, text))
      return {}
    })
    .onRequest('session/close', () => ({}))
    .onNotification('session/cancel', ({ params }) => cancelled.get(params.sessionId)?.())
    .onRequest('session/prompt', async ({ client, params }) => {
      const { sessionId, prompt } = params
      const text = (prompt[0] as { text: string }).text
      if (text === 'wait') {
        await client.notify('session/update', update(sessionId, 'waiting'))
        await new Promise<void>((resolve) => cancelled.set(sessionId, resolve))
        return { stopReason: 'cancelled' }
      }
      const chunks = Number(text)
      for (let n = 1; n <= chunks; n++) {
        if (n === (chunks >> 1) + 1) {
          const { outcome } = await client.request<Message>(
            'session/request_permission',
            permission(sessionId),
          )
          await client.notify('session/update', update(sessionId, `permission ${outcome.outcome}`))
        }
        await client.notify('session/update', update(sessionId, `chunk ${n}`))
      }
      return { stopReason: 'end_turn' }
    })
}

interface MockAgentOptions {
  /** False: it responds to nothing by itself. */
  responds?: boolean
  protocolVersion?: number
  agentCapabilities?: object
  /** Called with each message but `initialize`, for agents that read slowly or fail. */
  write?: (message: Message) => unknown
}

/** An agent that sends what the test tells it to. It responds to `initialize` and `session/new` by itself. */
export class MockAgent {
  readonly received: Message[] = []
  readonly stream: MessageStream
  #output!: ReadableStreamDefaultController<Message>
  /** The bridge has closed its input. */
  closed = false
  #sessions = 0

  constructor({ responds = true, protocolVersion = 1, agentCapabilities, write }: MockAgentOptions = {}) {
    this.stream = {
      readable: new ReadableStream<Message>({
        start: (controller) => {
          this.#output = controller
        },
      }),
      writable: new WritableStream<Message>({
        write: async (message) => {
          this.received.push(message)
          if (!responds) return
          if (message.method === 'initialize')
            this.respond(message, { protocolVersion, ...(agentCapabilities && { agentCapabilities }) })
          else if (write) await write(message)
          else if (message.method === 'session/new') {
            this.respond(message, { sessionId: `s${++this.#sessions}` })
          }
        },
        close: () => {
          this.closed = true
        },
      }),
    }
  }

  send(...messages: Message[]): void {
    for (const message of messages) this.#output.enqueue({ jsonrpc: '2.0', ...message })
  }

  /** Sends a value that may not be a message. */
  sendRaw(value: unknown): void {
    this.#output.enqueue(value)
  }

  respond({ id }: Message, result: Message = {}): void {
    this.send({ id, result })
  }

  chunk(sessionId: string, text: string): void {
    this.send({ method: 'session/update', params: update(sessionId, text) })
  }

  requestPermission(sessionId: string, id: Message): void {
    this.send({ id, method: 'session/request_permission', params: permission(sessionId) })
  }

  exit(): void {
    this.#output.close()
  }

  /** The messages of that method, or the responses with that ID, that it has received. */
  of(name: Message): Message[] {
    return this.received.filter(({ method, id }) => (method === undefined ? id === name : method === name))
  }

  async receives(name: Message, times = 1): Promise<Message> {
    await until(() => this.of(name).length >= times, `the agent to receive ${name}`)
    return this.of(name)[times - 1]
  }
}
