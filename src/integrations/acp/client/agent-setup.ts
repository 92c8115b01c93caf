import { type Fields, fieldsOf, keyOf, type Message } from '../messages.ts'
import { ruleOf } from '../protocol.ts'
import { requiresAuthentication } from './open-errors.ts'

/** Sends a request that the user does not see. Resolves with the response, or undefined if the connection is lost. */
type SendRequest = (method: string, params: object, maxHttpRetries?: number) => Promise<Message | undefined>

type Call = readonly [method: string, params: Fields]

/** The login and the provider settings, which a restarted agent may have forgotten. They are kept in memory only. */
export class AgentSetup {
  readonly #send: SendRequest
  #login: Call | undefined
  #hasLoggedOut = false
  /** Settles when the agent of this connection has responded to the repeated login. */
  #loggingIn: Promise<Message | undefined> | undefined
  /** The last request about each provider. */
  readonly #providers = new Map<string, Call>()
  #needsProviders = false
  #restoring: Promise<void> | undefined

  constructor(send: SendRequest) {
    this.#send = send
  }

  /** Defined while the provider settings are being repeated. Never rejects. */
  get restoring(): Promise<void> | undefined {
    return this.#restoring
  }

  /** This client or another has logged out, and this one has not logged in since. */
  get isLoggedOut(): boolean {
    return this.#hasLoggedOut && !this.#login
  }

  /** To be called with each successful request of the user. */
  succeeded(request: Message): void {
    const { effect } = ruleOf(request)
    const params = fieldsOf(request.params)
    const call: Call = [request.method as string, params]
    if (effect === 'login') this.#login = call
    else if (effect === 'logout') this.loggedOut()
    else if (effect === 'configure-provider') this.#providers.set(keyOf(params.providerId), call)
  }

  loggedOut(): void {
    this.#login = undefined
    this.#hasLoggedOut = true
  }

  /** `onRejected` must end the client: its prompts would go to a provider that the user did not choose. */
  reconnected(isNewAgent: boolean, onRejected: (error: unknown) => void): void {
    this.#loggingIn = undefined
    this.#needsProviders ||= isNewAgent && this.#providers.size > 0
    if (!this.#needsProviders) return
    const restoring = this.#restoreProviders(onRejected).then(() => {
      if (this.#restoring === restoring) this.#restoring = undefined
    })
    this.#restoring = restoring
  }

  /** Sends a request. Logs in only if the agent demands it, since the user may have to take part. */
  async request(method: string, params: object, maxHttpRetries?: number): Promise<Message | undefined> {
    const response = await this.#send(method, params, maxHttpRetries)
    if (!this.#login || !requiresAuthentication(response?.error)) return response
    this.#loggingIn ??= this.#send(...this.#login, maxHttpRetries)
    return (await this.#loggingIn) && this.#send(method, params, maxHttpRetries)
  }

  async #restoreProviders(onRejected: (error: unknown) => void): Promise<void> {
    for (const call of this.#providers.values()) {
      const response = await this.request(...call)
      if (!response) return
      if ('error' in response) return onRejected(response.error)
    }
    this.#needsProviders = false
  }
}
