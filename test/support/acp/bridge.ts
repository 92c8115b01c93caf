/** A bridge without a network, and clients that send it requests one by one. */

import { createParser } from 'eventsource-parser'
import { onTestFinished } from 'vitest'
import {
  type AcpBridge,
  type AcpBridgeOptions,
  type AcpDiagnostic,
  createAcpBridge,
} from '../../../src/integrations/acp/index.ts'
import { until } from '../until.ts'
import { type Message, MockAgent } from './agent.ts'

/** The response to one GET, read as it arrives. */
export class Reader {
  readonly messages: Message[] = []
  /** Everything in order: `3 session/update` with its id, `response 7`, `cursor 4`, `: replay_complete`. */
  readonly log: string[] = []
  readonly response: Response
  cursor: string | undefined
  ended = false
  #reader: ReadableStreamDefaultReader<Uint8Array> | undefined
  #abort: AbortController
  #pause: (() => Promise<unknown>) | undefined

  /** `pause` is awaited before each read but the first, for clients that read slowly. */
  constructor(response: Response, abort = new AbortController(), pause?: () => Promise<unknown>) {
    this.response = response
    this.#abort = abort
    this.#pause = pause
    this.#reader = response.body?.getReader()
    void this.#read()
  }

  get status(): number {
    return this.response.status
  }

  async #read() {
    const decoder = new TextDecoder()
    let lone: string | undefined
    const short = (id: string) => id.replace(/^[^:]*:/, '')
    const flush = () => {
      if (lone !== undefined) this.log.push(`cursor ${short(lone)}`)
      lone = undefined
    }
    const parser = createParser({
      onId: (id) => {
        flush()
        this.cursor = id
        lone = id
      },
      onComment: (comment) => this.log.push(`: ${comment.trim()}`),
      onEvent: ({ id, data }) => {
        if (id === undefined) flush()
        lone = undefined
        if (data === '') {
          this.log.push(`cursor ${short(id ?? '')}`)
          return
        }
        const message = JSON.parse(data)
        this.messages.push(message)
        const what = message.method ?? `response ${message.id}`
        this.log.push(id === undefined ? what : `${short(id)} ${what}`)
      },
    })
    try {
      for (;;) {
        const { done, value } = (await this.#reader?.read()) ?? { done: true, value: undefined }
        if (done) break
        parser.feed(decoder.decode(value, { stream: true }))
        flush()
        await this.#pause?.()
      }
    } catch {
      // Disconnected.
    }
    this.ended = true
  }

  /** Aborts the request. */
  disconnect(): void {
    this.#abort.abort()
    this.#reader?.cancel().catch(() => {})
  }

  async until(condition: (reader: this) => boolean): Promise<this> {
    await until(() => condition(this), `${condition}\nread so far: ${JSON.stringify(this.log)}`)
    return this
  }

  /** Resolves once the client has received what it had missed. */
  untilReplayed(): Promise<this> {
    return this.until(({ log }) => log.includes(': replay_complete'))
  }

  /** `log` without the cursor blocks. */
  get logWithoutCursors(): string[] {
    return this.log.filter((one) => !one.startsWith('cursor'))
  }

  /** Texts of the chunks, in order. */
  get chunks(): string[] {
    return this.messages.flatMap((message) => message.params?.update?.content?.text ?? [])
  }
}

export interface Scene {
  readonly bridge: AcpBridge
  /** The agents in the order in which they were connected. */
  readonly agents: MockAgent[]
  readonly diagnostics: AcpDiagnostic[]
  /** Sends one request as it is. */
  request(
    method: string,
    headers?: Record<string, string>,
    body?: BodyInit,
    signal?: AbortSignal,
  ): Promise<Response>
  /** POSTs `initialize`, and resolves with any response. */
  postInitialize(signal?: AbortSignal): Promise<Response>
  /** A connection with these headers on every request, and these `params` beside the usual ones. */
  initialize(headers?: Record<string, string>, params?: object): Promise<RawConnection>
}

/** The connection of a client that uses only `fetch`. */
export interface RawConnection {
  readonly id: string
  readonly agent: MockAgent
  /** Sends a message with the header of the session that it names, and returns the status. */
  post(message: Message, session?: string | null): Promise<number>
  get(session?: string, cursor?: string | number, headers?: Record<string, string>): Promise<Reader>
  close(): Promise<number>
  /** Starts a session, and opens its stream. */
  newSession(): Promise<{ session: string; stream: Reader; own: Reader }>
}

export const JSON_HEADERS = { 'content-type': 'application/json' }

export const INITIALIZE = {
  jsonrpc: '2.0',
  id: 0,
  method: 'initialize',
  params: { protocolVersion: 1 },
}

export const prompt = (sessionId: string, id: unknown = 1) => ({
  id,
  method: 'session/prompt',
  params: { sessionId, prompt: [{ type: 'text', text: 'go' }] },
})

export function scene(options: Partial<AcpBridgeOptions> = {}, createAgent = () => new MockAgent()): Scene {
  const agents: MockAgent[] = []
  const diagnostics: AcpDiagnostic[] = []
  const bridge = createAcpBridge({
    connectAgent() {
      const agent = createAgent()
      agents.push(agent)
      return agent.stream
    },
    heartbeatMs: 0,
    onDiagnostic: (diagnostic) => diagnostics.push(diagnostic),
    ...options,
  })
  onTestFinished(() => bridge.close())

  const send = (method: string, headers: Record<string, string>, body?: BodyInit, signal?: AbortSignal) =>
    bridge.handleRequest(
      new Request('http://host/acp', {
        method,
        headers,
        ...(body !== undefined && { body }),
        ...(signal && { signal }),
      }),
    )

  return {
    bridge,
    agents,
    diagnostics,
    request: (method, headers = {}, body, signal) => send(method, headers, body, signal),
    postInitialize: (signal) => send('POST', JSON_HEADERS, JSON.stringify(INITIALIZE), signal),
    async initialize(extra = {}, params = {}) {
      const body = JSON.stringify({ ...INITIALIZE, params: { ...INITIALIZE.params, ...params } })
      const response = await send('POST', { ...JSON_HEADERS, ...extra }, body)
      if (response.status !== 200) throw new Error(`initialize returned ${response.status}`)
      const id = response.headers.get('acp-connection-id') as string
      const agent = agents.at(-1) as MockAgent
      let calls = 0
      const connection: RawConnection = {
        id,
        agent,
        async post(message, session = message.params?.sessionId ?? null) {
          const headers = {
            ...JSON_HEADERS,
            ...extra,
            'acp-connection-id': id,
            ...(session !== null && { 'acp-session-id': session }),
          }
          const response = await send('POST', headers, JSON.stringify({ jsonrpc: '2.0', ...message }))
          return response.status
        },
        async get(session, cursor, more = {}) {
          const abort = new AbortController()
          const headers = {
            accept: 'text/event-stream',
            ...extra,
            'acp-connection-id': id,
            ...(session !== undefined && { 'acp-session-id': session }),
            ...(cursor !== undefined && { 'last-event-id': `${cursor}` }),
            ...more,
          }
          return new Reader(await send('GET', headers, undefined, abort.signal), abort)
        },
        close: async () => (await send('DELETE', { ...extra, 'acp-connection-id': id })).status,
        async newSession() {
          const own = await connection.get()
          const id = `new ${++calls}`
          await connection.post({ id, method: 'session/new', params: { cwd: '/', mcpServers: [] } })
          await own.until(({ messages }) => messages.some((message) => message.id === id))
          const session = own.messages.find((message) => message.id === id).result.sessionId
          return { session, own, stream: await connection.get(session) }
        },
      }
      return connection
    },
  }
}
