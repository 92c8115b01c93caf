/* Carries the ephemeral events of one bus to and from the other buses on its log. Nothing is retried. */

import type { EphemeralEvent } from '../../../core/api/event.ts'
import { freshEpoch } from '../../../core/api/options.ts'
import type { Hub } from '../../../core/delivery/hub.ts'
import { rejection } from '../../../core/payload/draft.ts'
import { envelopeJson } from '../../../core/payload/encoding-cache.ts'
import { ephemeralOf } from '../../../core/payload/ephemeral.ts'
import type { Gateway } from '../requests/gateway.ts'

/** Characters on their way to the backend. More are dropped, since they would delay the events that must be stored. */
const MAX_PENDING_LENGTH = 2 ** 20

export class EphemeralRelay {
  readonly #gateway: Gateway
  readonly #hub: Hub
  /** Starts each message, so that this bus recognizes its own. */
  readonly #prefix = `${freshEpoch()} `
  #pendingLength = 0
  #hasReportedRefusal = false

  constructor(gateway: Gateway, hub: Hub) {
    this.#gateway = gateway
    this.#hub = hub
  }

  async send(event: EphemeralEvent): Promise<void> {
    const gateway = this.#gateway
    if (!gateway.isConnected || this.#pendingLength > MAX_PENDING_LENGTH) return
    const message = this.#prefix + envelopeJson(event)
    this.#pendingLength += message.length
    try {
      await gateway.log.broadcast?.(message)
    } catch (error) {
      if (this.#hasReportedRefusal || gateway.classify(error) !== 'fatal') return
      this.#hasReportedRefusal = true
      this.#hub.report({ ...rejection('not_stored', event.type), error })
    } finally {
      this.#pendingLength -= message.length
    }
  }

  /** Ignores what `send` cannot have written: another program may use the same channel. */
  receive(message: string): void {
    if (this.#hub.subscriberCount === 0) return
    let input: unknown
    try {
      if (message.startsWith(this.#prefix)) return
      input = JSON.parse(message.slice(message.indexOf(' ') + 1))
    } catch {
      return
    }
    const event = ephemeralOf(input)
    if ('v' in event) this.#hub.deliverEphemeral(event)
  }
}
