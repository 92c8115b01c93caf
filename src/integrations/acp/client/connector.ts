/* Opens the first connection of a client, and a new one whenever the bridge has forgotten the last one or was restarted. */

import { RetryPolicy } from '../../../client/internal.ts'
import { createError } from '../../../util/errors.ts'
import { now } from '../../../util/timer.ts'
import { type Fields, fieldsOf, isRequest, type Message } from '../messages.ts'
import { termsIn, withTerms } from '../terms.ts'
import { negotiatedVersion, type ProtocolVersion, versionNumberIn } from '../versions.ts'
import { TOO_MANY_AGENTS } from '../wire.ts'
import type { ClientContext } from './context.ts'
import { explainHttpError, repeatedlyLost, versionChanged } from './errors.ts'
import type { SavedState } from './saved-state.ts'
import type { Connected, Connection, ConnectionListener, OnLimit, Transport } from './transport.ts'

/** A connection that is lost sooner counts as failed. After `MAX_FAILED_CONNECTIONS` in a row, the next would fail too. */
const STABLE_CONNECTION_MS = 10_000
const MAX_FAILED_CONNECTIONS = 4

interface ConnectorListener
  extends Pick<ConnectionListener, 'onMessage' | 'onSessionEnd' | 'isOpeningSession'> {
  onLost(unacknowledged: readonly Message[]): void
  isUserWaiting(): boolean
  /** The bridge has refused a reconnect, since it has no room for the agent. */
  onAgentLimit(): void
  /** Called before the first message of an agent that replaces the previous one. */
  onNewAgent(): void
  /** `openRequests`: the IDs of the agent's pending requests that belong to no session. Undefined if the agent is a new one. */
  onReconnected(openRequests: readonly unknown[] | undefined): void
}

export class Connector {
  readonly #context: ClientContext
  readonly #transport: Transport
  readonly #saved: SavedState
  readonly #listener: ConnectorListener
  /** Lets the bridge move this client's pending prompts to its next connection. A reloaded page has another name. */
  readonly #clientName = `${Math.random()}`
  /** Paces and counts consecutive failed connections. The transport retries each handshake itself. */
  readonly #retries: RetryPolicy
  #initializeRequest!: Message
  /** Undefined if the agent responded with an error. */
  #initializeResult: Fields | undefined
  #connection: Connection | undefined
  #connectedAt = 0
  /** Resolves when there is a connection again, or the client has ended. */
  #reconnection: Promise<void> | undefined
  /** Set during a reconnect. Resolves with true if the bridge sends a `LimitRefusal`, and otherwise with false at its end. */
  #meetsLimit: Promise<boolean> | undefined
  /** The last `LimitRefusal` said that the agent is gone. */
  #isAtAgentLimit = false

  constructor(context: ClientContext, transport: Transport, saved: SavedState, listener: ConnectorListener) {
    this.#context = context
    this.#transport = transport
    this.#saved = saved
    this.#listener = listener
    this.#retries = new RetryPolicy({ ...context.settings, maxRetries: MAX_FAILED_CONNECTIONS })
  }

  /** The latest connection, which may be lost. Undefined before `initialize`. */
  get connection(): Connection | undefined {
    return this.#connection
  }

  get meetsLimit(): Promise<boolean> | undefined {
    return this.#meetsLimit
  }

  get isAtAgentLimit(): boolean {
    return this.#isAtAgentLimit
  }

  get version(): ProtocolVersion {
    return negotiatedVersion(this.#initializeResult)
  }

  /** The bridge's digest of the user ID, once connected. */
  get owner(): string | undefined {
    const owner = termsIn(this.#initializeResult)?.owner
    return typeof owner === 'string' ? owner : undefined
  }

  /** The method that opens a stored session, preferably without its history. Undefined if the agent stores none. */
  get reopenMethod(): string | undefined {
    return (['session/resume', 'session/load'] as const).find((method) =>
      this.version.supports(method, this.#initializeResult ?? {}),
    )
  }

  get agentCanReplay(): boolean {
    return this.version.supports(this.version.historyRequest.method, this.#initializeResult ?? {})
  }

  /** Opens the first connection with the user's first message, and delivers the response. */
  async initialize(message: Message): Promise<void> {
    if (message.method !== 'initialize' || !isRequest(message)) {
      throw createError('not_initialized', 'initialize must come first')
    }
    this.#initializeRequest = message
    try {
      const connected = await this.#transport.connect(this.#nextInitialize(), this.#context.signal)
      const { response } = connected
      this.#context.deliver(
        termsIn(response.result) ? { ...response, result: withTerms(response.result, undefined) } : response,
      )
      this.#use(connected)
      this.#context.settings.recovery.reportOpen()
    } catch (error) {
      throw explainHttpError(error)
    }
  }

  /** Waits for a reconnect in progress. Rejects if the client has ended. */
  async whenConnected(): Promise<Connection> {
    await this.#reconnection
    this.#context.throwIfEnded()
    return this.#connection as Connection
  }

  /** The user's `initialize`, with the client's name and the ID of the previous connection, whose agent it wants back. */
  #nextInitialize(): Message {
    const { params } = this.#initializeRequest
    const terms = {
      ...termsIn(params),
      connection: this.#saved.connection,
      client: this.#clientName,
      owner: this.owner,
      reopens: true,
      ...(this.#connection && !this.#listener.isUserWaiting() && { reconnect: true }),
    }
    return { ...this.#initializeRequest, params: withTerms(params, terms) }
  }

  #use({ connection, response }: Connected): void {
    if (this.#context.signal.aborted) void connection.close()
    this.#context.throwIfEnded()
    if ('result' in response) this.#initializeResult = fieldsOf(response.result)
    this.#saved.connection = connection.id
    this.#connectedAt = now()
    this.#connection = connection
    this.#meetsLimit = undefined
    connection.listen({
      ...this.#listener,
      onLost: (cause, unacknowledged) => {
        this.#meetsLimit = new Promise((resolve) => {
          const onLimit: OnLimit = (refusal) => {
            this.#isAtAgentLimit = refusal === TOO_MANY_AGENTS
            resolve(true)
            if (this.#isAtAgentLimit) this.#listener.onAgentLimit()
          }
          this.#reconnection = this.#reconnect(cause, onLimit).catch((error) => this.#fail(error))
          this.#context.settings.recovery.track(this.#reconnection)
          void this.#reconnection.then(() => resolve(false))
        })
        this.#listener.onLost(unacknowledged)
      },
      onEnd: (error) => this.#fail(error),
    })
  }

  #fail(error: unknown): void {
    this.#context.end(explainHttpError(error))
  }

  async #reconnect(cause: unknown, onLimit: OnLimit): Promise<void> {
    const { signal } = this.#context
    const hasWorked = now() - this.#connectedAt >= STABLE_CONNECTION_MS
    // Without a cause the bridge was closed, and its successor needs a moment to start.
    const failure = { error: cause, hasWorked, isUrgent: hasWorked && cause !== undefined }
    if (!(await this.#retries.wait(failure, signal))) throw repeatedlyLost(cause)
    const connected = await this.#transport.reconnect(() => this.#nextInitialize(), signal, onLimit)
    const error = this.#whyUnusable(connected.response)
    if (error) {
      void connected.connection.close()
      throw error
    }
    const { openRequests } = termsIn(connected.response.result) ?? {}
    if (!Array.isArray(openRequests)) this.#listener.onNewAgent()
    this.#use(connected)
    this.#listener.onReconnected(Array.isArray(openRequests) ? openRequests : undefined)
  }

  /** The user never sees the response to a repeated `initialize`, and so continues in the version of the first. */
  #whyUnusable(response: Message): Error | undefined {
    if ('error' in response) {
      return createError('not_initialized', 'the agent refused to be initialized again', {
        cause: response.error,
      })
    }
    const [before, after] = [versionNumberIn(this.#initializeResult), versionNumberIn(response.result)]
    return this.#initializeResult && before !== after ? versionChanged(before, after) : undefined
  }
}
