import { resolveUrl } from '../../../client/browser/platform.ts'

/**
 * The global `fetch`, for a `resumingFetch` that may itself be installed as the global `fetch`.
 *
 * It is looked up for each request, so that a mock installed later is used. If that leads back to the `resumingFetch`, directly or
 * through a wrapper, the request goes to the `fetch` that was global at its creation.
 */
export class GlobalFetch {
  readonly #original = globalThis.fetch
  #isSending = false

  /** A mock may match on the URL as written, so it is resolved only if `fetch` cannot parse it, as under jsdom. */
  readonly send: typeof fetch = (input, init) => {
    const resolved = typeof input === 'string' ? resolveUrl(input) : input
    const sent = this.#send(input, init)
    if (resolved === input) return sent
    return Promise.resolve(sent).catch((error) => {
      if (error?.cause?.code === 'ERR_INVALID_URL') return this.#send(resolved, init)
      throw error
    })
  }

  readonly #send: typeof fetch = (input, init) => {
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
