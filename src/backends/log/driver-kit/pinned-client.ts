/*
 * Multi-tenant apps export their client as a Proxy that leads to the current request's. A bus outlives that request, so it keeps what
 * the Proxy led to at opening, and reads it again only to find a new password. Another user may be another tenant, or the main
 * database that the Proxy falls back to.
 */

import { type AsyncContext, captureContext } from '../../../util/async-context.ts'
import { identityOfSettings } from './settings-identity.ts'

export interface Login {
  /** Every setting that selects the server or the database. */
  readonly address: unknown
  readonly user: string
  readonly secret: unknown
}

export class PinnedClient<Client extends { readonly options?: object | undefined }> {
  current: Client
  readonly #resolve: () => Client
  readonly #loginOf: (client: Client) => Login

  /** `resolve` returns a client that does not depend on the async context. */
  constructor(resolve: () => Client, loginOf: (client: Client) => Login) {
    this.current = resolve()
    this.#resolve = resolve
    this.#loginOf = loginOf
  }

  /**
   * Adopts a client that has a new secret for the same user and database, and returns the context for further connections. Never throws.
   * The caller's client counts only after a refused login, since a long request may hold an outdated one.
   */
  followRotation(context: AsyncContext, wasLoginRefused: boolean): AsyncContext {
    if (context(() => this.#adopt())) return context
    return wasLoginRefused && this.#adopt() ? captureContext() : context
  }

  #adopt(): boolean {
    try {
      const [known, next] = [this.current, this.#resolve()]
      const isSame = (known.options ?? known) === (next.options ?? next)
      const isRotated = !isSame && isRotation(this.#loginOf(known), this.#loginOf(next))
      // The same pool may have gained listeners.
      if (isSame || isRotated) this.current = next
      return isRotated
    } catch {
      // The Proxy leads nowhere in this context.
      return false
    }
  }
}

function isRotation(known: Login, next: Login): boolean {
  if (identityOfSettings(known.address) !== identityOfSettings(next.address)) return false
  return known.user === next.user && identityOfSettings(known.secret) !== identityOfSettings(next.secret)
}
