import { CHANNELS_PARAM, type ChannelEntry } from '../protocol/channels.ts'
import type { SseOptions } from './options.ts'
import { StreamRequests, withQueryParam } from './requests.ts'

/** Half of what nginx allows for a request line by default. */
const MAX_URL_LENGTH = 4096

/** The requests of a channel connection. They are GETs, which every route and proxy takes, as long as the list fits into a URL. */
export class ChannelRequests extends StreamRequests {
  readonly #entries: () => readonly ChannelEntry[]

  /** `entries` is called at the last moment before each request. */
  constructor(url: string | URL, options: SseOptions, entries: () => readonly ChannelEntry[]) {
    super(url, options, true)
    this.#entries = entries
  }

  protected override complete(url: string, init: RequestInit): [url: string, init: RequestInit] {
    const list = JSON.stringify(this.#entries())
    const withList = withQueryParam(url, CHANNELS_PARAM, list)
    if (init.method === 'GET' && withList.length <= MAX_URL_LENGTH) return [withList, init]
    // As text, which needs no CORS preflight and which JSON body parsers leave alone.
    const headers = { ...init.headers, 'content-type': 'text/plain;charset=UTF-8' }
    return [url, { ...init, method: 'POST', headers, body: list }]
  }
}
