import { CHANNELS_PARAM, type ChannelEntry } from '../../protocol/channels.ts'
import type { SseOptions } from '../stream/options.ts'
import { isCrossOrigin, StreamRequests, withQueryParam } from '../stream/requests.ts'

/** Half of what nginx allows for a request line by default. */
const MAX_URL_LENGTH = 4096

/** Preferred: it needs no CORS preflight, and JSON body parsers neither consume nor limit it. */
const TEXT_TYPE = 'text/plain;charset=UTF-8'
/** For the CSRF checks of SvelteKit and Astro, which refuse text with a 403 unless they recognize its origin. */
const JSON_TYPE = 'application/json'

/** The requests of a channel connection. They are GETs, which every route and proxy takes, as long as the list fits into a URL. */
export class ChannelRequests extends StreamRequests {
  readonly #entries: () => readonly ChannelEntry[]
  #acceptedType: string | undefined

  /** `entries` is called at the last moment before each request. */
  constructor(url: string | URL, options: SseOptions, entries: () => readonly ChannelEntry[]) {
    super(url, options, true)
    this.#entries = entries
  }

  protected override dispatch(url: string, init: RequestInit): Promise<Response> {
    const list = JSON.stringify(this.#entries())
    const withList = withQueryParam(url, CHANNELS_PARAM, list)
    if (init.method === 'GET' && withList.length <= MAX_URL_LENGTH) return super.dispatch(withList, init)
    return this.#post(url, { ...init, method: 'POST', body: list })
  }

  /** Tries both content types until the server has accepted one. */
  async #post(url: string, init: RequestInit): Promise<Response> {
    const send = async (type: string) => {
      const response = await super.dispatch(url, {
        ...init,
        headers: { ...init.headers, 'content-type': type },
      })
      if (response.ok) this.#acceptedType = type
      return response
    }
    if (this.#acceptedType) return send(this.#acceptedType)
    try {
      const response = await send(TEXT_TYPE)
      if (response.status !== 403) return response
      response.body?.cancel?.().catch(() => {})
    } catch (error) {
      // A page cannot see the 403 of another origin, since a CSRF check adds no CORS headers.
      if (init.signal?.aborted || !isCrossOrigin(url)) throw error
    }
    return send(JSON_TYPE)
  }
}
