/*
 * Multi-tenant apps export their client as a Proxy that leads to the current request's. A bus outlives that request, so it keeps what
 * the Proxy led to at opening, and reads it again only to find rotated credentials.
 */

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
  /** The options of replaced clients. An earlier request may still hold one, which must not displace credentials that work. */
  #retired: WeakSet<object> | undefined
  readonly #resolve: () => Client
  readonly #loginOf: (client: Client) => Login

  /** `resolve` returns a client that does not depend on the async context. */
  constructor(resolve: () => Client, loginOf: (client: Client) => Login) {
    this.current = resolve()
    this.#resolve = resolve
    this.#loginOf = loginOf
  }

  /** Adopts the client of the caller's context if it has new credentials for the same database. Never throws. */
  followRotation(wasLoginRefused: boolean): void {
    try {
      const next = this.#resolve()
      const [options, nextOptions] = [this.current.options ?? this.current, next.options ?? next]
      if (!wasLoginRefused && this.#retired?.has(nextOptions)) return
      if (nextOptions !== options) {
        if (!isRotation(this.#loginOf(this.current), this.#loginOf(next), wasLoginRefused)) return
        this.#retired = (this.#retired ?? new WeakSet()).add(options)
      }
      this.current = next
    } catch {
      // The Proxy leads nowhere in this context.
    }
  }
}

function isRotation(known: Login, next: Login, wasLoginRefused: boolean): boolean {
  if (identityOfSettings(known.address) !== identityOfSettings(next.address)) return false
  if (known.user === next.user) return identityOfSettings(known.secret) !== identityOfSettings(next.secret)
  return wasLoginRefused && USER_SUFFIX.exec(known.user)?.[0] === USER_SUFFIX.exec(next.user)?.[0]
}
