/* A page as docs/guides/acp.md describes it: it clears its view on `history`, and reopens its session on `state_resync_required`. */

import type * as acp from '../../../../src/integrations/acp/index.ts'
import type { Message } from '../../../support/acp/agent.ts'
import { within } from '../../../support/until.ts'
import { SESSION, textBlock } from './model-agent.ts'
import type { Network } from './network.ts'
import { type Version, View } from './view.ts'

export type Transport = 'HTTP' | 'WebSocket'
export type Clients = Pick<typeof acp, 'createAcpHttpStream' | 'createAcpWebSocketStream'>

export interface PageOptions {
  clients: Clients
  transport: Transport
  /** The version that the page offers. */
  offers: Version
  /** The version that the agent picks. */
  version: Version
  /** Version 1: the page adds its own prompts to its view, since the agent does not echo them. */
  showsOwnPrompts: boolean
  retryMs: number
  /** Replaces options of the client's stream. */
  stream?: Pick<acp.AcpHttpStreamOptions, 'retryMs' | 'maxRetryMs' | 'maxRetries' | 'onError'>
  /** Like an editor, it does not load the history after a resync. */
  ignoresResync?: boolean
  clientCapabilities?: object
  /** Further parameters of `initialize`. */
  hello?: object
  /** Pages with different queries get different agents. */
  query?: string
  storage?: Map<string, string>
}

export class Page {
  readonly options: PageOptions & { storage: Map<string, string> }
  readonly network: Network
  readonly stream: acp.AcpClientStream
  readonly view: View
  readonly received: Message[] = []
  /** The method of each request, by ID. */
  readonly methods = new Map<string, string>()
  /** The agent's requests that await a response. */
  readonly pendingRequests: Message[] = []
  /** Failures to open the session, and whatever ended the stream. */
  readonly errors: unknown[] = []
  /** The calls of `onOpen` and `onRetry`. */
  readonly notices: ('open' | 'retry')[] = []
  readonly #life = new AbortController()
  readonly #writer: WritableStreamDefaultWriter<Message>
  readonly #onResponse = new Map<string, (response: Message) => void>()
  #opening: Promise<unknown> = Promise.resolve()
  #isTurnRunning = false

  constructor(network: Network, options: PageOptions) {
    const { clients, transport, retryMs, storage = new Map<string, string>() } = options
    this.options = { ...options, storage }
    this.network = network
    this.view = new View(options.version)
    const common = {
      retryMs,
      maxRetryMs: 2 * retryMs,
      signal: this.#life.signal,
      onOpen: () => this.notices.push('open'),
      onRetry: () => this.notices.push('retry'),
      state: {
        getItem: (key: string) => storage.get(key) ?? null,
        setItem: (key: string, value: string) => void (this.#life.signal.aborted || storage.set(key, value)),
      },
      ...options.stream,
    }
    const url = `http://host/acp${options.query ?? ''}`
    this.stream =
      transport === 'HTTP'
        ? clients.createAcpHttpStream(url, { ...common, fetch: network.fetch })
        : clients.createAcpWebSocketStream(url, { ...common, WebSocket: network.WebSocket })
    this.#writer = this.stream.writable.getWriter()
    this.#writer.closed.catch(() => {})
    this.#read().catch((error) => this.#life.signal.aborted || this.errors.push(error))
  }

  get text(): string {
    return this.view.text(SESSION)
  }

  get isWorking(): boolean {
    if (this.options.version === 1) return this.#isTurnRunning
    return (this.view.session(SESSION).values.state?.state ?? 'idle') !== 'idle'
  }

  get resyncReasons(): string[] {
    return this.received
      .filter(({ method }) => method === '_resumable_bus/state_resync_required')
      .map(({ params }) => params.reason)
  }

  /** Plain data, which a failed assertion can print. */
  get status() {
    const { text, isWorking, resyncReasons, pendingRequests, errors } = this
    return { text, isWorking, resyncReasons, pendingRequests, errors }
  }

  /** Resolves with the response, also if that is an error. */
  request(method: string, params: object): Promise<Message> {
    const id = `page ${this.methods.size}`
    this.methods.set(id, method)
    this.send({ id, method, params })
    return new Promise((resolve) => this.#onResponse.set(id, resolve))
  }

  send(message: Message): void {
    // The reader reports what ended the stream.
    this.write(message).catch(() => {})
  }

  write(message: Message): Promise<void> {
    return this.#writer.write({ jsonrpc: '2.0', ...message })
  }

  initialize(): Promise<Message> {
    const { offers, clientCapabilities = {}, hello } = this.options
    const params = offers === 2 ? { info: { name: 'page', version: '1' } } : { clientCapabilities }
    return within(this.request('initialize', { protocolVersion: offers, ...params, ...hello }), 'initialize')
  }

  create(): Promise<Message> {
    return this.request('session/new', { cwd: '/', mcpServers: [] })
  }

  /** Opens the session with its history. The protocol allows one such request at a time. */
  open(sessionId = SESSION): Promise<Message> {
    const response = this.#opening.then(() => this.#requestHistory(sessionId))
    this.#opening = response.then(({ error }) => error && this.errors.push(error))
    return response
  }

  prompt(text: string): Promise<Message> {
    const content = textBlock(text)
    if (this.options.showsOwnPrompts)
      this.view.apply(SESSION, {
        sessionUpdate: 'user_message_chunk',
        messageId: `prompt of page ${this.methods.size}`,
        content,
      })
    this.#isTurnRunning = true
    return this.request('session/prompt', { sessionId: SESSION, prompt: [content] })
  }

  /** Responds to the oldest pending request. */
  respond(result: object): void {
    this.send({ id: this.pendingRequests.shift().id, result })
  }

  select(optionId: string): void {
    this.respond({ outcome: { outcome: 'selected', optionId } })
  }

  /** Ends the connection properly, as the SDK's `close()` does. */
  close(): Promise<void> {
    return this.#writer.close()
  }

  /** Like a closed or reloaded tab, tells neither the bridge nor its storage. */
  unload(): void {
    this.network.goOffline()
    this.#life.abort()
  }

  async #requestHistory(sessionId: string): Promise<Message> {
    const params = { sessionId, cwd: '/', mcpServers: [] }
    const response = await (this.options.version === 2
      ? this.request('session/resume', { ...params, replayFrom: { type: 'start' } })
      : this.request('session/load', params))
    const isLost = ['connection_lost', 'session_expired'].includes(response.error?.data?.code)
    return isLost ? this.#requestHistory(sessionId) : response
  }

  async #read(): Promise<void> {
    for await (const message of this.stream.readable as AsyncIterable<Message>) {
      this.received.push(message)
      if (message.method === undefined) this.#receiveResponse(message)
      else if (message.id === undefined) this.#receiveNotification(message)
      else {
        this.pendingRequests.push(message)
        if (message.method === 'session/request_permission') this.view.applyRequest(message.params)
      }
    }
  }

  #receiveResponse(response: Message): void {
    const method = this.methods.get(response.id) ?? ''
    if (method === 'session/prompt') this.#isTurnRunning = false
    if (response.result && /new|load|resume/.test(method)) this.view.opened(SESSION, response.result)
    this.#onResponse.get(response.id)?.(response)
  }

  #receiveNotification({ method, params }: Message): void {
    if (method === 'session/update') this.view.apply(params.sessionId, params.update)
    else if (method === '_resumable_bus/history') this.view.clear()
    else if (method === '_resumable_bus/turn') this.#isTurnRunning = params.state === 'running'
    else if (method === '_resumable_bus/state_resync_required' && !this.options.ignoresResync)
      void this.open()
    else if (method === '$/cancel_request') {
      const index = this.pendingRequests.findIndex(({ id }) => id === params.requestId)
      if (index >= 0) this.pendingRequests.splice(index, 1)
    }
  }
}
