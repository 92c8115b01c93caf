import type { Message } from '../messages.ts'
import type { Delivery } from './transport.ts'

interface SentMessage extends Pick<Delivery, 'lateMessage'> {
  readonly message: Message
  readonly frame: string
}

/** The messages that the bridge may not have received, with their text. They are sent again on the next socket. */
export class UnacknowledgedFrames {
  readonly #frames: SentMessage[] = []
  #acknowledgedCount = 0

  add(sent: SentMessage): void {
    this.#frames.push(sent)
  }

  /** `received`: how many messages the bridge has received in total. Returns false for an impossible number. */
  acknowledge(received: unknown): boolean {
    if (typeof received !== 'number') return false
    const count = received - this.#acknowledgedCount
    if (!(Number.isInteger(count) && count >= 0 && count <= this.#frames.length)) return false
    this.#frames.splice(0, count)
    this.#acknowledgedCount += count
    return true
  }

  all(): readonly SentMessage[] {
    return this.#frames
  }
}
