/*
 * Event ids: `<namespace>:<stream>:<epoch>:<number>`. Clients take them as they are. They travel in an SSE field and in a
 * header, so they are printable ASCII, whatever the names are.
 */

/** The parts of an event id: which message it is, among all stores. */
export interface MessageAddress {
  readonly namespace: string
  readonly stream: string
  readonly epoch: string
  /** The id of the message's event on the bus. */
  readonly number: number
}

const EVENT_ID = /^([^:]*):([^:]*):([^:]*):([1-9]\d*)$/

export function formatEventId({ namespace, stream, epoch, number }: MessageAddress): string {
  return `${encoded(namespace)}:${encoded(stream)}:${encoded(epoch)}:${number}`
}

/** Undefined for everything that `formatEventId` does not write. */
export function parseEventId(eventId: string): MessageAddress | undefined {
  try {
    const [, namespace = '', stream = '', epoch = '', digits] = EVENT_ID.exec(eventId) ?? []
    const address = {
      namespace: decoded(namespace),
      stream: decoded(stream),
      epoch: decoded(epoch),
      number: Number(digits),
    }
    // Another spelling of the same address would give a message two ids.
    const isOurs = Number.isSafeInteger(address.number) && formatEventId(address) === eventId
    return isOurs ? address : undefined
  } catch {
    return undefined
  }
}

// JSON first: it can spell half of a surrogate pair, which percent-encoding cannot.
const encoded = (text: string) => encodeURIComponent(JSON.stringify(text).slice(1, -1))

const decoded = (text: string): string => JSON.parse(`"${decodeURIComponent(text)}"`)
