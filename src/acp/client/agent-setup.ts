import { type Fields, fieldsOf, keyOf, type Message } from '../messages.ts'
import { ruleOf } from '../protocol.ts'

const RPC_AUTHENTICATION_REQUIRED = -32_000

/** Sends a request that the user does not see. Resolves with the response, or undefined if the connection is lost. */
export type Ask = (method: string, params: object) => Promise<Message | undefined>

type Call = readonly [method: string, params: Fields]

/** The login and the provider settings, which a restarted agent may have forgotten. They are kept in memory only. */
export class AgentSetup {
  readonly #ask: Ask
  #login: Call | undefined
  /** Settles when the agent of this connection has responded to the repeated login. */
  #loggingIn: Promise<Message | undefined> | undefined
  /** The last request about each provider. */
  readonly #providers = new Map<string, Call>()
  #needsProviders = false
  #restoring: Promise<void> | undefined

  constructor(ask: Ask) {
    this.#ask = ask
  }

  /** Defined while the provider settings are being repeated. Never rejects. */
  get restoring(): Promise<void> | undefined {
    return this.#restoring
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
  }

  /** `onRefused` must end the client: its prompts would go to a provider that the user did not choose. */
  reconnected(isNewAgent: boolean, onRefused: (error: unknown) => void): void {
    this.#loggingIn = undefined
    this.#needsProviders ||= isNewAgent && this.#providers.size > 0
    if (!this.#needsProviders) return
    const restoring = this.#restoreProviders(onRefused).then(() => {
      if (this.#restoring === restoring) this.#restoring = undefined
    })
    this.#restoring = restoring
  }

  /** Sends a request. Logs in only if the agent demands it, since the user may have to take part. */
  async ask(method: string, params: object): Promise<Message | undefined> {
    const response = await this.#ask(method, params)
    if (!this.#login || !wantsAuthentication(response)) return response
    this.#loggingIn ??= this.#ask(...this.#login)
    return (await this.#loggingIn) && this.#ask(method, params)
  }

  async #restoreProviders(onRefused: (error: unknown) => void): Promise<void> {
    for (const call of this.#providers.values()) {
      const response = await this.ask(...call)
      if (!response) return
      if ('error' in response) return onRefused(response.error)
    }
    this.#needsProviders = false
  }
}

/** The request may succeed once the user has logged in. */
export function wantsAuthentication(response: Message | undefined): boolean {
  return fieldsOf(response?.error).code === RPC_AUTHENTICATION_REQUIRED
}
