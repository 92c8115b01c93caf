/* The options of the client's stream, checked and with their defaults. */

import { checkRequestHeaders, checkStreamOptions, type SseOptions } from '../../client/internal.ts'
import { bindContext } from '../../util/async-context.ts'
import { option } from '../../util/check.ts'
import { CookieJar } from './cookies.ts'
import type { PageStorage } from './saved-state.ts'

/** The options of `createAcpHttpStream`. Those shared with `connectSse` have the same meaning. */
export interface AcpHttpStreamOptions
  extends Pick<
    SseOptions,
    | 'fetch'
    | 'credentials'
    | 'signal'
    | 'maxRetryMs'
    | 'maxRetries'
    | 'connectTimeoutMs'
    | 'idleTimeoutMs'
    | 'notFoundGraceMs'
    | 'onRetry'
  > {
  /** Request headers, or a sync or async function called before each request. */
  headers?: SseOptions['headers']
  /**
   * The base retry delay of a stream or a POST in milliseconds, which doubles with each consecutive failure; 0 retries
   * immediately. Default: 1000.
   */
  retryMs?: number | undefined
  /**
   * Maximum characters per message. Default: 33,554,432. A larger message is skipped and reported by
   * `_resumable_bus/state_resync_required` with the reason `too_large`. If it was a response, its request fails.
   */
  maxBufferSize?: number | undefined
  /**
   * Called for each unreadable message, which is skipped. Fatal errors fail the stream instead. Exceptions are ignored.
   */
  onError?: ((error: Error) => void) | undefined
  /**
   * Storage for the connection and session IDs, such as `sessionStorage`. After a reload, the page reconnects to the
   * same agent and finds its sessions in `stream.sessions`. Default: nothing is restored.
   */
  state?: PageStorage | undefined
}

export type ClientSettings = ReturnType<typeof checkClientOptions>

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkClientOptions(url: string, options: AcpHttpStreamOptions) {
  const { retryMs = 1000 } = options
  const checked = checkStreamOptions({ ...options, retryMs } as SseOptions)
  const given = checkRequestHeaders(options)
  const fetch = option(options, 'fetch', 'function')
  const credentials = option(options, 'credentials', 'string')
  const cookies = new CookieJar(url)
  return {
    ...checked,
    url,
    fetch,
    credentials,
    onError: bindContext(option(options, 'onError', 'function')),
    state: checkStorage(option(options, 'state', 'object')),
    /** To be called with each response. */
    keepCookies(response: Pick<Response, 'url' | 'headers'>): void {
      if (credentials !== 'omit') cookies.store(response)
    },
    /** The headers of the next request: the caller's and the cookies, with `own` in place of those of the same name. */
    async headersWith(own: Record<string, string>): Promise<Headers> {
      const headers = new Headers(typeof given === 'function' ? await given() : given)
      for (const [name, value] of Object.entries(own)) headers.set(name, value)
      cookies.addTo(headers)
      return headers
    },
  }
}

function checkStorage(state: PageStorage | undefined): PageStorage | undefined {
  if (state) {
    option(state, 'getItem', 'function')
    option(state, 'setItem', 'function')
  }
  return state
}
