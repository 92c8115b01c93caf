/** What a view lacks of its conversation. */
export class Gaps {
  /** Messages are missing, and a load may supply them. Live updates keep arriving meanwhile, and would leave a hole in the view. */
  isRepairing: boolean
  /** Messages are missing that the last load did not supply. */
  isIncomplete = false
  /**
   * Only for a bridge that sends no `TRUNCATED`, and reports a truncation once for each connection: whether it has done so since the
   * view was last cleared, or before.
   */
  #soleReport: 'recent' | 'earlier' | undefined

  constructor(hasHistory: boolean) {
    this.isRepairing = hasHistory
  }

  /** The view was cleared, and the whole history follows. */
  historyStarted(): void {
    this.isRepairing = false
    this.#soleReport &&= 'earlier'
    this.isIncomplete = this.#soleReport !== undefined
  }

  historyTruncated(): void {
    this.isIncomplete = true
  }

  /** Without a history, as from an agent that can only resume or has failed to replay, the gap remains. */
  loadEnded(): void {
    this.isIncomplete ||= this.isRepairing
    this.isRepairing = false
  }

  resyncRequired(reason: unknown): void {
    this.isRepairing = true
    if (reason === 'transcript_truncated') {
      if (!this.isIncomplete || this.#soleReport) this.#soleReport = 'recent'
      this.isIncomplete = true
    } else if (reason === 'history_available') this.#soleReport = undefined
    // A new connection gets a report of its own, which may arrive while the stream reopens the session.
    else if (reason === 'session_reopened' && this.#soleReport === 'earlier') this.#soleReport = undefined
  }
}
