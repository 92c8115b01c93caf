/** The server of a sum. It can be replaced by another one, or lag behind, as a second node does. */

import { createProjection, type Projection, type Snapshot } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { type Sum, sum, textOf } from './sum.ts'

export class SumServer {
  /** The text of every state that it had. */
  readonly states = new Set([textOf(sum.initial)])
  /** How many events a snapshot lacks. Undefined: it is the projection's, and lacks none. */
  lag: number | undefined
  bus!: EventBus
  readonly #ringSize: number
  #projection!: Projection<Sum>
  #snapshots!: Snapshot<Sum>[]
  #published = 0

  constructor(ringSize: number) {
    this.#ringSize = ringSize
    this.restart()
  }

  get state(): Sum {
    return this.#projection.value
  }

  /** The option for its streams. */
  get snapshot(): Projection<Sum> | (() => Snapshot<Sum>) {
    const { lag } = this
    if (lag === undefined) return this.#projection
    return () => this.#snapshots.at(-1 - lag) ?? (this.#snapshots[0] as Snapshot<Sum>)
  }

  restart(): void {
    this.bus?.close({ drain: false })
    this.bus = new EventBus({ ringSize: this.#ringSize })
    this.#projection = createProjection(this.bus, sum)
    this.#snapshots = [{ data: sum.initial, lastEventId: 0 }]
  }

  publish(count: number): void {
    for (let n = 0; n < count; n++) {
      this.bus.publish({ type: 'add', data: ++this.#published })
      const { value, lastEventId } = this.#projection
      this.states.add(textOf(value))
      this.#snapshots.push({ data: value, lastEventId })
    }
  }
}
