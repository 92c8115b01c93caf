import type { Message } from '../messages.ts'

interface SentMessage {
  readonly message: Message
  readonly frame: string
}

/** The messages of a client that the bridge may not have, with their text. They are sent again on the next socket. */
export class UnconfirmedFrames {
  readonly #frames: SentMessage[] = []
  #confirmedCount = 0

  add(sent: SentMessage): void {
    this.#frames.push(sent)
  }

  /** The bridge has received so many messages in all. False for a number that cannot be. */
  confirm(received: unknown): boolean {
    if (typeof received !== 'number') return false
    const count = received - this.#confirmedCount
    if (!(Number.isInteger(count) && count >= 0 && count <= this.#frames.length)) return false
    this.#frames.splice(0, count)
    this.#confirmedCount += count
    return true
  }

  all(): readonly SentMessage[] {
    return this.#frames
  }
}
