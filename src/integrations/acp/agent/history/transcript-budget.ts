import { charge } from '../../../../core/memory/budget.ts'
import type { AgentSettings } from '../settings.ts'
import { CHARACTER_BYTES, type Transcript, type TranscriptBudget } from './transcript.ts'

/** Keeps all transcripts of a bridge within `maxTotalTranscriptBytes` by clearing those that have been silent for longest. */
export class SharedTranscriptBudget implements TranscriptBudget {
  readonly maxBytes: number
  readonly #maxTotalBytes: number
  /** The transcripts that are not empty, with the number of their last change. Reordering a set for each update is slower. */
  readonly #lastChanges = new Map<Transcript, number>()
  readonly #isShared: boolean
  #changeCount = 0
  #totalBytes = 0

  constructor({ limits, sharesTranscripts }: AgentSettings) {
    this.maxBytes = limits.maxTranscriptBytes
    this.#maxTotalBytes = limits.maxTotalTranscriptBytes
    this.#isShared = sharesTranscripts
  }

  resized(transcript: Transcript, bytes: number): void {
    this.#totalBytes += bytes
    if (transcript.bytes > 0) this.#lastChanges.set(transcript, ++this.#changeCount)
    else this.#lastChanges.delete(transcript)
    if (bytes > 0 && this.#isShared) charge(transcript, CHARACTER_BYTES * bytes)
    // Clearing calls this method again, with a negative size.
    if (bytes <= 0 || this.#totalBytes <= this.#maxTotalBytes) return
    for (const [oldest] of [...this.#lastChanges].sort(([, a], [, b]) => a - b)) {
      if (this.#totalBytes <= this.#maxTotalBytes) break
      oldest.clear()
    }
  }
}
