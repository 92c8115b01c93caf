import type { AgentSettings } from './settings.ts'
import type { Transcript, TranscriptBudget } from './transcript.ts'

/** Keeps all transcripts of a bridge within `maxTotalTranscriptBytes` by clearing those that have been silent for longest. */
export class SharedTranscriptBudget implements TranscriptBudget {
  readonly maxBytes: number
  readonly #maxTotalBytes: number
  /** The transcripts that are not empty, least recently changed first. */
  readonly #transcripts = new Set<Transcript>()
  #totalBytes = 0

  constructor({ maxTranscriptBytes, maxTotalTranscriptBytes }: AgentSettings['limits']) {
    this.maxBytes = maxTranscriptBytes
    this.#maxTotalBytes = maxTotalTranscriptBytes
  }

  resized(transcript: Transcript, bytes: number): void {
    this.#totalBytes += bytes
    this.#transcripts.delete(transcript)
    if (transcript.bytes > 0) this.#transcripts.add(transcript)
    for (const oldest of this.#transcripts) {
      if (this.#totalBytes <= this.#maxTotalBytes) break
      oldest.clear()
    }
  }
}
