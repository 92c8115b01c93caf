/* Explains a failure by a route's `id:` lines. It never fails a route itself, since a greeting may look like an event without an ID. */

import type { BusEvent } from '../core/api/event.ts'
import type { WireBlock } from './endpoint-connection.ts'
import { isEqualOverJson, isTextOf, show } from './values.ts'
import { Violation } from './violation.ts'

const REMEDY = 'Write `id: <bus.epoch>:<event.id>` with each event, or use serveSse or sseResponse'

interface Message {
  readonly block: WireBlock
  /** The event ID that the `id:` line names. */
  readonly id: number | undefined
  readonly payload: unknown
}

export class IdDiagnosis {
  readonly #published: readonly BusEvent[]
  readonly #messages: Message[] = []

  constructor(published: readonly BusEvent[]) {
    this.#published = published
  }

  /** Records a block with data that is not a control frame. */
  note(message: Message): void {
    this.#messages.push(message)
  }

  explain(error: unknown): unknown {
    if (!(error instanceof Violation)) return error
    const last = this.#messages.filter(({ block }) => block.id).at(-1)
    if (!last) return this.#explainMissingIds(error)
    const named = this.#published[Number(last.id) - 1]
    if (named && (carries(last, named) || !this.#carriesAnEvent(last))) return error
    const cause = `the route sent the ID ${show(last.block.id)}, which is not the bus's ID of that event`
    return new Violation(
      error.code,
      `${cause}. ${REMEDY}\nIf the ID is right, its data is not: ${error.message}`,
    )
  }

  #explainMissingIds(error: Violation): Violation {
    const isHang = error.code === 'hung'
    if (this.#messages.some((message) => this.#carriesAnEvent(message))) {
      const cause = `the route sends events without an ID, so a client cannot resume. ${REMEDY}`
      return isHang
        ? new Violation('incomplete', cause)
        : new Violation(error.code, `${cause}\n${error.message}`)
    }
    const last = this.#messages.at(-1)
    if (!last || !(isHang || error.code === 'incomplete')) return error
    // Either events in a shape of the route's own, or only greetings and heartbeats.
    const cause = `only messages without an ID arrived, such as ${show(last.block.data)}`
    return new Violation(error.code, `${cause}. ${REMEDY}\nIf those are not events: ${error.message}`)
  }

  #carriesAnEvent(message: Message): boolean {
    return this.#published.some((event) => carries(message, event))
  }
}

/** Also recognizes a payload that is wrapped, as in `{ type, data }`. */
function carries({ block, payload }: Message, { data }: BusEvent): boolean {
  const members = typeof payload === 'object' && payload ? Object.values(payload) : []
  return isTextOf(block.data, data) || [payload, ...members].some((value) => isEqualOverJson(value, data))
}
