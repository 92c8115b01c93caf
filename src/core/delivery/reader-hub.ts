import type { Diagnostic } from '../api/diagnostics.ts'
import type { ClientEvicted, SlowClientWarning, StateResyncRequired } from '../api/event.ts'
import type { Store } from '../retention/store.ts'
import type { BusMemory } from './bus-memory.ts'

export type Announced = ClientEvicted | SlowClientWarning | StateResyncRequired

/** The hub, as far as a reader needs it. */
export interface ReaderHub {
  readonly store: Store
  readonly memory: BusMemory
  /** The last event that was offered to every subscriber that it concerns. */
  readonly fannedOutId: number
  /** The bus was closed with `drain: false`, which also applies to the readers that had closed before. */
  readonly isDiscarded: boolean
  remove(reader: object): void
  report(diagnostic: Diagnostic): void
  announce(frame: Announced, label?: string, isHandled?: boolean): void
}
