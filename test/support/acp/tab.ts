/** A page of a user whose other pages and devices share the agent. It reads one session, and reconnects after each disconnect. */

import { until } from '../until.ts'
import type { Message } from './agent.ts'
import type { RawConnection, Reader, Scene } from './bridge.ts'

export class Tab {
  readonly connection: RawConnection
  readonly #streams: Reader[] = []
  readonly #own: Reader
  #session = ''
  #calls = 0

  private constructor(line: RawConnection, own: Reader) {
    this.connection = line
    this.#own = own
  }

  /** A page that has not asked for a session yet. */
  static async open(scene: Scene, headers?: Record<string, string>, params?: object): Promise<Tab> {
    const line = await scene.initialize(headers, params)
    return new Tab(line, await line.get())
  }

  /** A page with a new session. */
  static async withNewSession(scene: Scene, headers?: Record<string, string>): Promise<Tab> {
    const tab = await Tab.open(scene, headers)
    const { result } = await tab.request('session/new', { cwd: '/', mcpServers: [] })
    tab.#session = result.sessionId
    await tab.#read(undefined)
    return tab
  }

  get session(): string {
    return this.#session
  }

  get isDisconnected(): boolean {
    return this.#streams.at(-1)?.ended ?? true
  }

  /** Everything received about the session, in order. Responses are repeated until they are acknowledged, and count once. */
  get messages(): Message[] {
    const responded = new Set<unknown>()
    return this.#streams
      .flatMap(({ messages }) => messages)
      .filter(({ id, method }) => method !== undefined || (!responded.has(id) && responded.add(id)))
  }

  /** The conversation as the page shows it: user messages in brackets. */
  get text(): string {
    return this.messages
      .map(({ params }) => params?.update)
      .filter((update) => update?.content?.type === 'text')
      .map(({ sessionUpdate, content }) =>
        sessionUpdate === 'user_message_chunk' ? `[${content.text}]` : content.text,
      )
      .join('')
  }

  /** The states of the turn that the page was told, without those of its own turns. */
  get turns(): string[] {
    return this.messages
      .filter(({ method }) => method === '_resumable_bus/turn')
      .map(({ params }) => params.stopReason ?? params.state)
  }

  /** The agent requests that are pending on the page. */
  get pendingRequests(): unknown[] {
    const open = new Set<unknown>()
    for (const { method, id, params } of this.messages) {
      if (method === 'session/request_permission') open.add(id)
      if (method === '$/cancel_request') open.delete(params.requestId)
    }
    return [...open]
  }

  /** Sends a request, and returns its id. */
  async send(method: string, params: object = {}): Promise<string> {
    const id = `${method} ${++this.#calls}`
    const message = { id, method, params: { ...(this.#session && { sessionId: this.#session }), ...params } }
    const status = await this.connection.post(message)
    if (status !== 202) throw new Error(`${method} got the status ${status}`)
    return id
  }

  responseTo(id: string): Message | undefined {
    return [...this.#own.messages, ...this.messages].find((one) => one.id === id && one.method === undefined)
  }

  async request(method: string, params?: object): Promise<Message> {
    const id = await this.send(method, params)
    await until(() => this.responseTo(id) !== undefined, `the response to ${id}`)
    return this.responseTo(id)
  }

  /** Opens the stream of a session, then asks for its history. Returns the id of the request. */
  async load(session: string): Promise<string> {
    this.#session = session
    await this.#read(undefined)
    return this.send('session/load', { cwd: '/', mcpServers: [] })
  }

  prompt(text: string): Promise<string> {
    return this.send('session/prompt', { prompt: [{ type: 'text', text }] })
  }

  cancel(): Promise<number> {
    return this.connection.post({ method: 'session/cancel', params: { sessionId: this.#session } })
  }

  /** Responds to a request of the agent. Without an option, it responds with an error. */
  respond(id: unknown, optionId?: string): Promise<number> {
    const response = optionId
      ? { result: { outcome: { outcome: 'selected', optionId } } }
      : { error: { code: -32601, message: 'Method not found' } }
    return this.connection.post({ id, ...response }, this.#session)
  }

  disconnect(): void {
    this.#streams.at(-1)?.disconnect()
  }

  async reconnect(): Promise<void> {
    const cursor = this.#streams.flatMap((stream) => stream.cursor ?? []).at(-1)
    await this.#read(cursor ?? 0)
  }

  /** The page is gone without a word. */
  vanish(): void {
    this.disconnect()
    this.#own.disconnect()
  }

  async #read(cursor: string | number | undefined): Promise<void> {
    const stream = await this.connection.get(this.#session, cursor)
    if (stream.status !== 200)
      throw new Error(`the stream of ${this.#session} got the status ${stream.status}`)
    this.#streams.push(stream)
  }
}
