/**
 * An agent may replay a history after the request for it has timed out, and nothing distinguishes that replay from new updates.
 *
 * While the session is quiet, updates can only be that replay, so they are discarded. Once a turn or another replay has begun, they
 * are accepted, and the history has to be loaded again after the agent's late response.
 */
export class LateReplay {
  #wasQuietSinceTimeout = true
  /** Since the last late response. */
  #hasAcceptedHistory = false
  #needsRepair = false
  /** Since the agent last opened the session in time. */
  #wasReported = false

  /** A request to open the session has timed out. */
  timedOut(): void {
    this.#wasQuietSinceTimeout = true
  }

  openedInTime(): void {
    this.#wasReported = false
  }

  /** To be called with each history update while the response is outstanding. False if the update is to be discarded. */
  accepts(isQuiet: boolean): boolean {
    this.#wasQuietSinceTimeout &&= isQuiet
    if (this.#wasQuietSinceTimeout) return false
    this.#hasAcceptedHistory = true
    return true
  }

  /** The agent has sent its late response. */
  ended(): void {
    this.#needsRepair ||= this.#hasAcceptedHistory
    this.#hasAcceptedHistory = false
  }

  /** Returns once what to do about a replay that was taken for new updates. Reloading may time out again, and must not loop. */
  takeRepair(): 'drop' | 'drop-and-resync' | undefined {
    if (!this.#needsRepair) return undefined
    const repair = this.#wasReported ? 'drop' : 'drop-and-resync'
    this.#needsRepair = false
    this.#wasReported = true
    return repair
  }
}
