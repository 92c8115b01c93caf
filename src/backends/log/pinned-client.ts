/*
 * Multi-tenant apps export their client as a Proxy that leads to the current request's. A bus outlives that request, so it keeps what
 * the Proxy led to at opening, and reads it again only to find rotated credentials.
 */

import { type AsyncContext, captureContext } from '../../util/async-context.ts'
import { identityOfSettings } from './settings-identity.ts'

export interface Login {
  /** Every setting that selects the server or the database. */
  readonly address: unknown
  readonly user: string
  readonly secret: unknown
}

/** A pooler may choose the database by it, as in `postgres.project` or `app@server`. */
const USER_SUFFIX = /@.*|\.[^.@]*$/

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
   * Adopts a client that has new credentials for the same database, and returns the context for further connections. Never throws.
   * The caller's client counts only after a refused login, since a long request may hold an outdated one. It never changes the user,
   * which on some hosts selects the tenant.
   */
  followRotation(context: AsyncContext, wasLoginRefused: boolean): AsyncContext {
    if (context(() => this.#adopt(wasLoginRefused))) return context
    return wasLoginRefused && this.#adopt(false) ? captureContext() : context
  }

  #adopt(mayChangeUser: boolean): boolean {
    try {
      const [known, next] = [this.current, this.#resolve()]
      const isSame = (known.options ?? known) === (next.options ?? next)
      const isRotated = !isSame && isRotation(this.#loginOf(known), this.#loginOf(next), mayChangeUser)
      // The same pool may have gained listeners.
      if (isSame || isRotated) this.current = next
      return isRotated
    } catch {
      // The Proxy leads nowhere in this context.
      return false
    }
  }
}

function isRotation(known: Login, next: Login, mayChangeUser: boolean): boolean {
  if (identityOfSettings(known.address) !== identityOfSettings(next.address)) return false
  if (known.user === next.user) return identityOfSettings(known.secret) !== identityOfSettings(next.secret)
  return mayChangeUser && USER_SUFFIX.exec(known.user)?.[0] === USER_SUFFIX.exec(next.user)?.[0]
}
