/**
 * The global `fetch`, for a `resumingFetch` that may itself be installed as the global `fetch`.
 *
 * It is looked up for each request, so that a mock installed later is used. If that leads back to the `resumingFetch`, directly or
 * through a wrapper, the request goes to the `fetch` that was global at its creation.
 */
export class GlobalFetch {
  readonly #original = globalThis.fetch
  #isSending = false

  readonly send: typeof fetch = (input, init) => {
    this.#isSending = true
    try {
      return fetch(input, init)
    } finally {
      this.#isSending = false
    }
  }

  /** The `fetch` to pass a request to if `send` has led back to its caller, and otherwise undefined. */
  get bypass(): typeof fetch | undefined {
    return this.#isSending ? this.#original : undefined
  }
}
