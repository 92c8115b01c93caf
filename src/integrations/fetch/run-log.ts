/* The bus of one run, and how long it stays open. An open bus costs its backend a subscription and periodic checks. */

import { isDurable } from '../../bus-internals/hub-of.ts'
import { SubscriptionReader } from '../../bus-internals/subscription-reader.ts'
import type { BusLike } from '../../core/api/bus-like.ts'
import type { BusEvent, Frame } from '../../core/api/event.ts'
import { createError } from '../../util/errors.ts'

export class RunLog {
  /** The log had no events when it was opened, so there is no replay, which would cost a round trip. */
  readonly wasEmpty: boolean
  /** Both are cleared as soon as possible, since a closed bus may still hold its events. */
  #bus: (BusLike & { readonly subscriberCount?: number }) | undefined
  #reader: SubscriptionReader | undefined
  #holds = 0
  readonly #isRunOver: () => boolean

  /** `onReady` is called when `next` has a frame again. */
  constructor(bus: BusLike, onReady: () => void, isRunOver: () => boolean) {
    this.#bus = bus
    this.#isRunOver = isRunOver
    this.wasEmpty = bus.lastEventId === 0
    const from = this.wasEmpty ? undefined : 'earliest'
    const frames = bus.subscribe({ from, onEvicted: 'resume', warnings: false })
    this.#reader = new SubscriptionReader(frames, onReady)
  }

  get hasEnded(): boolean {
    return this.#reader?.hasEnded ?? true
  }

  next(): Frame | undefined {
    return this.#reader?.next()
  }

  /** Throws if the log does not take the event. A bus in memory has it when this returns. */
  async publish(type: string, data: object): Promise<BusEvent> {
    const release = this.hold()
    try {
      const event = await this.#bus?.publish({ type, data })
      if (!event) throw createError('event_rejected', `the run's log rejected "${type}"`)
      return event
    } finally {
      release()
    }
  }

  /** Keeps the bus open for a write or its retries, until the returned function is called. */
  hold(): () => void {
    this.#holds++
    return () => {
      this.#holds--
      this.closeIfDone()
    }
  }

  /** Closes the bus once the run is over and all is written. A bus in memory stays open: it is the log, and closing would erase it. */
  closeIfDone(): void {
    if (!this.#bus || !isDurable(this.#bus) || !this.#isRunOver()) return
    // Deferred, since this may be called while the bus delivers an event.
    void Promise.resolve().then(() => {
      if (this.#holds > 0 || !this.#isRunOver()) return
      this.#unsubscribe()
      // A registry gives the same bus to several routes. The last one closes it.
      if (!this.#bus?.subscriberCount) this.close()
    })
  }

  close(): void {
    this.#unsubscribe()
    const bus = this.#bus
    this.#bus = undefined
    void bus?.close({ drain: false })
  }

  #unsubscribe(): void {
    const reader = this.#reader
    this.#reader = undefined
    reader?.close()
  }
}
