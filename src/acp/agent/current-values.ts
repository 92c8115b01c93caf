import { keyOf } from '../messages.ts'
import { type Retention, retentionOf } from '../protocol.ts'
import type { TranscriptEntry } from './transcript.ts'

/** Only subagents make the number grow. The oldest of theirs go first. */
const MAX_VALUES = 1024

/** The current value of each `state` and `latest` update kind of a session and its subagents, in order of first appearance. */
export class CurrentValues {
  readonly #values = new Map<string, TranscriptEntry>()

  set({ update, childId }: TranscriptEntry): void {
    const key = JSON.stringify([childId, update.sessionUpdate, keyOf(update.sessionId)])
    // Updates are patches: an omitted field keeps its value.
    this.#values.set(key, { childId, update: { ...this.#values.get(key)?.update, ...update } })
    for (const [oldest, entry] of this.#values) {
      if (this.#values.size <= MAX_VALUES) break
      if (entry.childId !== undefined || 'sessionId' in entry.update) this.#values.delete(oldest)
    }
  }

  of(retention: Retention): TranscriptEntry[] {
    return [...this.#values.values()].filter(({ update }) => retentionOf(update) === retention)
  }

  clear(): void {
    this.#values.clear()
  }
}
