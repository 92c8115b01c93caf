/** The live state. The server and the page run the same reducer. */
import type { EventOf } from 'resumable-bus'

export type Events = Record<'called' | 'word' | 'completed' | 'stopped', undefined>

export type Counts = Record<keyof Events, number>

export const activity = {
  initial: { called: 0, word: 0, completed: 0, stopped: 0 },
  reduce: (counts: Counts, { type }: EventOf<Events>): Counts => ({ ...counts, [type]: counts[type] + 1 }),
}
