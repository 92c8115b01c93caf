import { EventBus } from '../core/bus.ts'
import type { BusEvent, EventBusOptions, Frame, PublishInput } from '../index.ts'
import { after, now } from '../util/timer.ts'
import type { MessageBus } from './message-reader.ts'

/**
 * A bus in memory that also drops events by age.
 *
 * An `EventBus` drops events by count and by bytes only. So a bus with old events is replaced by a new one that begins with
 * the young events. The ids go on, and to readers it looks as if the ring had dropped the others. That copies all that is
 * kept, so it is done when somebody wants to read, and otherwise once in `ttlMs`.
 */
export class AgingBus implements MessageBus {
  #bus: EventBus
  readonly #options: EventBusOptions
  readonly #ttlMs: number
  #isSweepPlanned = false

  constructor(options: EventBusOptions, ttlMs: number) {
    this.#bus = new EventBus(options)
    this.#options = options
    this.#ttlMs = ttlMs
  }

  get epoch(): string {
    return this.#bus.epoch
  }

  publish(input: PublishInput): BusEvent | undefined {
    this.#planSweep()
    return this.#bus.publish({ ...input, at: now() })
  }

  subscribe(options: Parameters<EventBus['subscribe']>[0]): ReturnType<EventBus['subscribe']> {
    this.#expire()
    return this.#bus.subscribe(options)
  }

  #planSweep(): void {
    if (this.#isSweepPlanned) return
    this.#isSweepPlanned = true
    after(this.#ttlMs, () => {
      this.#isSweepPlanned = false
      this.#expire()
      if (this.#bus.earliestAvailableId <= this.#bus.lastEventId) this.#planSweep()
    })
  }

  #expire(): void {
    const limit = now() - this.#ttlMs
    const old = this.#bus
    const retained = old.subscribe({ from: 'earliest' })
    const isOld = (frame: Frame | undefined) => frame?.id !== undefined && (frame.at as number) <= limit
    let frame = retained.tryNext()
    if (isOld(frame)) {
      while (isOld(frame)) frame = retained.tryNext()
      const young: BusEvent[] = []
      for (; frame?.id !== undefined; frame = retained.tryNext()) young.push(frame)
      this.#bus = new EventBus({
        ...this.#options,
        epoch: old.epoch,
        startAfterId: old.lastEventId - young.length,
      })
      for (const event of young) this.#bus.publish(event)
      // Its readers get what it has, and then subscribe to the new bus.
      old.end()
    }
    void retained.return()
  }
}
