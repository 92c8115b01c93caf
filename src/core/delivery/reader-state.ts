import type { BusEvent, ClientEvicted } from '../api/event.ts'
import type { SharedRun } from './shared-run.ts'

/** Why the reader fell behind, and how full its backlog was. A release by the memory budget counts as an overflow of bytes. */
export type Overflow = Omit<ClientEvicted['data'], 'droppedAfter'>

/** What happens to a reader's new events. In any state, it may have a replay to read first, and may be closed. */
export type ReaderState =
  /** The hub offers each one. A reader starts here, and each other state leads back here. */
  | { readonly name: 'live' }
  /** Like `live`, but faster in a crowd: the backlog is a view of the run. Ends when the run does, or a read has to wait. */
  | { readonly name: 'shared'; readonly run: SharedRun; readonly place: number }
  /** They are ignored until a shared log has checked the cursor, which may be ahead of them. The replay then includes them. */
  | { readonly name: 'held' }
  /** They stay in the store until the backlog is read. It was released, or had no room for `refused`, which the filter passed. */
  | { readonly name: 'behind'; readonly overflow: Overflow; readonly refused?: BusEvent }

export type Behind = Extract<ReaderState, { name: 'behind' }>

export const LIVE: ReaderState = { name: 'live' }
export const HELD: ReaderState = { name: 'held' }
