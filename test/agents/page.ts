/* A browser page with one session, in whichever protocol version the agent picks. */

import { onTestFailed, onTestFinished } from 'vitest'
import { WebSocket } from 'ws'
import {
  type AcpClientStream,
  createAcpHttpStream,
  createAcpWebSocketStream,
} from '../../src/integrations/acp/index.ts'
import { until } from '../support/until.ts'
import { type Deployment, WAIT_MS } from './deployment.ts'
import { type Message, View } from './view.ts'

export const TRANSPORTS = ['http', 'websocket'] as const
export type Transport = (typeof TRANSPORTS)[number]

interface PageOptions {
  /** Declares `fs` on version 1, and so gets its own agent. */
  readonly isEditor?: boolean
  /** The port of a proxy in front of the bridge. */
  readonly port?: number
  /** The contents of its `sessionStorage`. */
  readonly storage?: ReadonlyMap<string, string>
}

export class Page {
  /** Every message that the page has received. */
  readonly received: Message[] = []
  /** The pending permission requests, by ID. */
  readonly permissions = new Map<unknown, Message>()
  view = new View()
  /** The negotiated protocol version. */
  version = 0
  sessionId = ''
  /** From `state_update` on version 2. On version 1, from the page's own prompts and `_resumable_bus/turn`. */
  state: string | undefined
  stopReason: string | undefined
  readonly #deployment: Deployment
  readonly #transport: Transport
  readonly #port: number
  readonly #storage: Map<string, string>
  readonly #network = new Network()
  readonly #closed = new AbortController()
  readonly #stream: AcpClientStream
  readonly #writer: WritableStreamDefaultWriter<Message>
  /** The method of each request without a response, by ID. */
  readonly #pending = new Map<number, string>()
  readonly #mayFail = new Set<number>()
  /** The page does not display their updates. */
  readonly #subagents = new Set<string>()
  #nextId = 0
  #failure: unknown

  /** Connects and initializes. The page is closed after the test. */
  static async open(deployment: Deployment, transport: Transport, options: PageOptions = {}): Promise<Page> {
    const page = new Page(deployment, transport, options)
    const params = options.isEditor
      ? { protocolVersion: 1, clientCapabilities: { fs: { readTextFile: true } } }
      : { protocolVersion: deployment.agent.offer, info: { name: 'page', version: '1' } }
    page.version = (await page.request('initialize', params)).protocolVersion
    return page
  }

  private constructor(deployment: Deployment, transport: Transport, options: PageOptions) {
    this.#deployment = deployment
    this.#transport = transport
    this.#port = options.port ?? deployment.port
    this.#storage = new Map(options.storage)
    const url = `http://127.0.0.1:${this.#port}/acp`
    const state = {
      getItem: this.#storage.get.bind(this.#storage),
      setItem: this.#storage.set.bind(this.#storage),
    }
    const common = { state, retryMs: 10, maxRetryMs: 100, signal: this.#closed.signal }
    this.#stream =
      transport === 'http'
        ? createAcpHttpStream(url, { ...common, fetch: this.#network.fetch })
        : createAcpWebSocketStream(url, { ...common, WebSocket: this.#network.WebSocket })
    this.#writer = this.#stream.writable.getWriter()
    this.#writer.closed.catch(() => {})
    this.#read().catch((error) => {
      this.#failure = error
    })
    onTestFinished(() => this.#closed.abort())
    onTestFailed(() => {
      const lines = this.received.slice(-60).map((message) => JSON.stringify(message).slice(0, 300))
      console.error(`The last messages of a page over ${transport}:\n${lines.join('\n')}`)
    })
  }

  get sessions(): readonly string[] {
    return this.#stream.sessions
  }

  async newSession(): Promise<string> {
    this.sessionId = ''
    const { sessionId } = await this.request('session/new', { cwd: this.#deployment.cwd, mcpServers: [] })
    this.sessionId = sessionId
    return sessionId
  }

  /** Opens a session with its history. */
  async join(sessionId: string): Promise<void> {
    this.sessionId = sessionId
    const params = { sessionId, cwd: this.#deployment.cwd, mcpServers: [] }
    if (this.version === 1) await this.request('session/load', params)
    else await this.request('session/resume', { ...params, replayFrom: { type: 'start' } })
  }

  /** Ends the connection without closing its session. */
  close(): Promise<void> {
    return this.#writer.close()
  }

  /** Drops the page's sockets without closing its connection. Only its storage survives. */
  unload(): ReadonlyMap<string, string> {
    const storage = new Map(this.#storage)
    this.#network.drop()
    this.#closed.abort()
    return storage
  }

  /** Returns the page after a reload, in the session that it finds in its storage. */
  async reload(): Promise<Page> {
    const page = await Page.open(this.#deployment, this.#transport, {
      port: this.#port,
      storage: this.unload(),
    })
    const sessionId = page.sessions.at(-1)
    if (sessionId === undefined) throw new Error('the reloaded page found no session in its storage')
    await page.join(sessionId)
    return page
  }

  /** Sends a prompt without waiting for its response, which version 1 sends only at the end of the turn. */
  async prompt(text: string): Promise<void> {
    // Only version 2 sends a prompt back to its sender.
    if (this.version === 1) this.view.addPrompt(text)
    await this.#sendRequest('session/prompt', { sessionId: this.sessionId, prompt: [{ type: 'text', text }] })
  }

  /** Sends a prompt that may fail, and returns its error. */
  async tryPrompt(text: string): Promise<Message> {
    const params = { sessionId: this.sessionId, prompt: [{ type: 'text', text }] }
    this.#mayFail.add(this.#nextId)
    return (await this.#response(await this.#sendRequest('session/prompt', params))).error
  }

  /** Sends a prompt and waits for the end of its turn. */
  async runTurn(text: string): Promise<void> {
    await this.prompt(text)
    await this.untilIdle()
  }

  async setMode(mode: string): Promise<void> {
    const { sessionId } = this
    if (this.version === 1) await this.request('session/set_mode', { sessionId, modeId: mode })
    else
      await this.request('session/set_config_option', {
        sessionId,
        configId: 'mode',
        type: 'id',
        value: mode,
      })
  }

  cancel(): Promise<void> {
    return this.#send({ method: 'session/cancel', params: { sessionId: this.sessionId } })
  }

  /** Grants the pending permission request. */
  async allow(): Promise<void> {
    const { id, params } = await this.untilPermission()
    const { optionId } = params.options.find(({ kind }: Message) => kind === 'allow_once')
    this.permissions.delete(id)
    await this.#send({ id, result: { outcome: { outcome: 'selected', optionId } } })
  }

  /** Resolves once the agent has read whatever the bridge forwarded of the page's earlier messages. */
  async roundTrip(): Promise<void> {
    await this.#response(await this.#sendRequest('_test/unknown', {}))
  }

  /** Returns the result, or throws for an error response. */
  async request(method: string, params: Message): Promise<Message> {
    const { result, error } = await this.#response(await this.#sendRequest(method, params))
    if (error) throw new Error(`${method} failed: ${JSON.stringify(error)}`)
    return result
  }

  untilText(text: string): Promise<void> {
    return this.until(() => this.view.text('agent').includes(text), `the text ${text}`)
  }

  untilReopened(): Promise<void> {
    return this.until(
      () => this.received.some(({ params }) => params?.reason === 'session_reopened'),
      'the session to reopen',
    )
  }

  untilIdle(): Promise<void> {
    return this.until(() => this.#pending.size === 0 && this.state === 'idle', 'the end of the turn')
  }

  async untilPermission(): Promise<Message> {
    await this.until(() => this.permissions.size > 0, 'a permission request')
    return [...this.permissions.values()][0]
  }

  /** Rejects at once if the stream or a prompt has failed. */
  async until(condition: () => boolean, what: string): Promise<void> {
    await until(() => this.#failure !== undefined || condition(), what, WAIT_MS)
    if (this.#failure !== undefined) throw this.#failure
  }

  #send(message: Message): Promise<void> {
    return this.#writer.write({ jsonrpc: '2.0', ...message })
  }

  async #sendRequest(method: string, params: Message): Promise<number> {
    const id = this.#nextId++
    this.#pending.set(id, method)
    await this.#send({ id, method, params })
    return id
  }

  async #response(id: number): Promise<Message> {
    await this.until(() => !this.#pending.has(id), `the response to ${this.#pending.get(id)}`)
    return this.received.find((message) => message.id === id && message.method === undefined)
  }

  async #read(): Promise<void> {
    for await (const message of this.#stream.readable as ReadableStream<Message>) {
      this.received.push(message)
      if (message.method === undefined) this.#onResponse(message)
      else if (message.id === undefined) this.#onNotification(message)
      else this.#onRequest(message)
    }
  }

  #onResponse({ id, result, error }: Message): void {
    const method = this.#pending.get(id)
    if (!this.#pending.delete(id)) throw new Error(`a response to request ${id}, which is not pending`)
    if (method !== 'session/prompt' || this.#mayFail.has(id)) return
    if (error) throw new Error(`session/prompt failed: ${JSON.stringify(error)}`)
    // Claude reports `running` only after its response.
    this.#setState(this.version === 1 ? { ...result, state: 'idle' } : { state: 'running' })
  }

  #onNotification({ method, params }: Message): void {
    if (method === '$/cancel_request') this.permissions.delete(params.requestId)
    else if (method === '_resumable_bus/history') this.view = new View()
    else if (method === '_resumable_bus/turn' && this.version === 1) this.#setState(params)
    else if (method === 'session/update') {
      if (params.update.sessionUpdate === 'subagent_update') this.#subagents.add(params.update.sessionId)
      if (this.#subagents.has(params.sessionId)) return
      if (params.sessionId !== this.sessionId && this.sessionId !== '')
        throw new Error('an update of another session')
      if (params.update.sessionUpdate === 'state_update') this.#setState(params.update)
      else this.view.apply(params.update)
    }
  }

  #onRequest(request: Message): void {
    if (request.method === 'session/request_permission') {
      this.permissions.set(request.id, request)
      const { subject, toolCall } = request.params
      // In version 1, `_meta` describes only the dialog.
      const { _meta, ...fields } = toolCall ?? {}
      const call = subject?.toolCall ?? fields
      if (call.toolCallId) this.view.apply({ ...call, sessionUpdate: 'tool_call_update' })
    } else
      this.#send({ id: request.id, error: { code: -32601, message: 'Method not found' } }).catch(() => {})
  }

  #setState({ state, stopReason }: Message): void {
    this.state = state
    this.stopReason = stopReason
  }
}

/** A page's `fetch` and `WebSocket`. After `drop`, nothing more reaches the bridge, neither a DELETE nor a close frame. */
class Network {
  readonly #dropped = new AbortController()

  readonly fetch: typeof fetch = (input, init) => {
    const signals = init?.signal ? [this.#dropped.signal, init.signal] : [this.#dropped.signal]
    return fetch(input, { ...init, signal: AbortSignal.any(signals) })
  }

  get WebSocket(): typeof WebSocket {
    const { signal } = this.#dropped
    return new Proxy(WebSocket, {
      construct(target, args) {
        signal.throwIfAborted()
        const socket: WebSocket = Reflect.construct(target, args)
        signal.addEventListener('abort', () => socket.terminate())
        return socket
      },
    })
  }

  drop(): void {
    this.#dropped.abort()
  }
}
