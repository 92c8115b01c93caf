/* What the bridge retains of one session, and how it is replayed to a client. */

import {
  type Fields,
  listOf,
  type Message,
  ownNotification,
  requestedToolCallId,
  sessionOf,
} from '../../messages.ts'
import { updateNotification } from '../../protocol.ts'
import { withTerms } from '../../terms.ts'
import { type UpdateRule, updateRuleOf } from '../../updates.ts'
import type { ProtocolVersion } from '../../versions.ts'
import { HISTORY, TRUNCATED } from '../../wire.ts'
import type { ClientConnection } from '../client-connection.ts'
import { CurrentValues } from './current-values.ts'
import type { Participants, Replay } from './participants.ts'
import { PermissionSubjects } from './permission-subjects.ts'
import type { SessionUpdate } from './stored-updates.ts'
import { Transcript, type TranscriptBudget } from './transcript.ts'

/**
 * Why a client should open the session again.
 *
 * - `transcript_truncated`: its replay lacks the beginning.
 * - `history_available`: the agent can now supply a history that the client may have only in part.
 * - `session_moved`: another agent of the same owner has taken the session over.
 * - `session_closed`: the session was closed, archived, deleted or lost, and the client has no response that says so.
 */
export type ResyncReason = 'transcript_truncated' | 'history_available' | 'session_moved' | 'session_closed'

export class SessionHistory {
  readonly #sessionId: string
  readonly #version: ProtocolVersion
  readonly #budget: TranscriptBudget
  readonly #participants: Participants
  readonly #current = new CurrentValues()
  readonly #subjects: PermissionSubjects
  #transcript: Transcript
  /** The transcript from before the agent's replay, in case that fails. */
  #previous: Transcript | undefined
  /** Clients open the session again when they learn of a truncation, so telling them each time would never end. */
  #toldOfTruncation = new WeakSet<ClientConnection>()

  constructor(
    sessionId: string,
    version: ProtocolVersion,
    budget: TranscriptBudget,
    participants: Participants,
  ) {
    this.#sessionId = sessionId
    this.#version = version
    this.#budget = budget
    this.#participants = participants
    this.#subjects = new PermissionSubjects(version)
    this.#transcript = new Transcript(version, budget)
  }

  get isComplete(): boolean {
    return this.#transcript.isComplete
  }

  get #subagentIds(): string[] {
    return this.#current
      .subagents()
      .flatMap(({ update: { sessionId } }) => (typeof sessionId === 'string' ? [sessionId] : []))
  }

  record(recorded: SessionUpdate, rule: UpdateRule): void {
    this.#current.apply(recorded, rule)
    if (rule.retention !== 'current') this.#addToTranscript(this.#subjects.complete(recorded))
  }

  /** Retains what a permission request says about its tool call. Live clients have that from the request itself. */
  recordPermissionRequest(request: Message, childId: string | undefined): void {
    const update = this.#subjects.updateFor(request, childId, this.#transcript)
    if (update) this.#addToTranscript({ update, childId })
  }

  /** Corrects the session's current value of this kind, if it has one. */
  correctValue(update: Fields): void {
    this.#current.patchOwn(update)
  }

  #addToTranscript(recorded: SessionUpdate): void {
    const fold = this.#transcript.add(recorded)
    if (!fold) return
    for (const [client, { position }] of this.#participants.replays) {
      if (position > fold.position) this.#send(client, fold.change)
    }
  }

  /** Drops the transcript, so that only the agent has the history. */
  dropTranscript(): void {
    this.#transcript.clear()
  }

  /** Drops the current values that the result of opening the session contains too. */
  dropResultValues(): void {
    this.#current.deleteOwn((update) => updateRuleOf(update, this.#version.updates).patchResult !== undefined)
  }

  /** What an agent replays about the activity of a session's subagents is historical. It reports the current one afterwards. */
  dropReplayedStates(parentId: string | undefined): void {
    this.#current.deleteSubagentFields(parentId, ['state', 'capabilities'])
  }

  /** Releases everything, as if the session had never had an update. */
  reset(): void {
    this.#transcript.clear()
    this.#previous?.clear()
    this.#transcript = new Transcript(this.#version, this.#budget)
    this.#current.clear()
    this.#subjects.clear()
  }

  // The agent's replay

  /** Records what follows in a new transcript. Clients that are reading the old one get its remainder at once. */
  startAgentReplay(): void {
    for (const [client, replay] of this.#participants.replays) {
      this.#sendRemainder(client, replay)
      this.#participants.endReplay(client)
    }
    this.#previous = this.#transcript
    this.#transcript = new Transcript(this.#version, this.#budget)
  }

  /** The transcript was not empty when the agent's replay began. */
  get hadContent(): boolean {
    return (this.#previous?.bytes ?? 0) > 0
  }

  /** Keeps the new transcript if the agent has replayed the whole history, and otherwise the old one. */
  endAgentReplay(isWhole: boolean): void {
    const previous = this.#previous
    this.#previous = undefined
    if (isWhole || !previous) previous?.clear()
    else {
      this.#transcript.clear()
      this.#transcript = previous
    }
  }

  // Replays to clients

  /** Tells a client that everything it has received is about to be repeated, including what is still in transit. */
  announceReplay(client: ClientConnection): void {
    client.send(ownNotification(HISTORY, { sessionId: this.#sessionId }), this.#sessionId)
  }

  /** Sends the transcript as fast as the client reads, and then makes the client live. */
  async replayTo(client: ClientConnection): Promise<void> {
    const replay = this.#participants.startReplay(client)
    while (this.#participants.replays.get(client) === replay) {
      const isAtEnd = replay.position >= this.#transcript.end
      // An agent replays in a burst. A client that is not ready for that reads it from the transcript.
      const pause = isAtEnd && !this.#previous ? undefined : client.whenReady(this.#sessionId)
      if (pause) await pause
      else if (isAtEnd) this.#participants.endReplay(client)
      else this.#sendNext(client, replay)
    }
  }

  /** Sends the creator of a session what the agent reported about it before its response. */
  sendEarlyUpdates(client: ClientConnection): void {
    this.#sendRemainder(client, { position: 0 })
    for (const value of this.#current.values()) this.#send(client, value)
  }

  /** Ends a replay. Replayed subagents are historical in version 2, so their current fields follow. */
  sendReplayEnd(client: ClientConnection): void {
    if (!this.#version.delimitsReplay) {
      // The agent's replay may have omitted subagents. A truncated transcript has already announced them all.
      for (const subagent of this.isComplete ? this.#current.subagents() : []) {
        if (!this.#transcript.find(subagent)) this.#send(client, subagent)
      }
      return
    }
    for (const childId of [...this.#subagentIds, undefined]) {
      this.#send(client, { update: { sessionUpdate: 'replay_complete' }, childId })
    }
    for (const subagent of this.#current.subagents()) this.#send(client, subagent)
  }

  /** Sends a client that gets no replay the entities that current values refer to: subagents and background work. */
  sendActiveEntities(client: ClientConnection): void {
    for (const subagent of this.#current.subagents()) this.#send(client, subagent)
    for (const { update, childId } of this.#current.values()) {
      for (const work of listOf(update.background)) {
        if (work.type !== 'terminal' && work.type !== 'tool_call') continue
        const entity = this.#transcript.find({
          update: { ...work, sessionUpdate: `${work.type}_update` },
          childId,
        })
        if (entity) this.#send(client, entity)
      }
    }
  }

  /** Sends the tool call that a permission request is about, marked with the request's ID. Codex has the diff only there. */
  sendToolCallOf(request: Message, client: ClientConnection): void {
    const toolCallId = requestedToolCallId(request)
    if (toolCallId === undefined) return
    const sessionId = sessionOf(request) as string
    const childId = sessionId === this.#sessionId ? undefined : sessionId
    for (const { update } of this.#transcript.toolCall(toolCallId, childId)) {
      const message = updateNotification(sessionId, update)
      client.send(
        { ...message, params: withTerms(message.params, { requestId: request.id }) },
        this.#sessionId,
      )
    }
  }

  sendCurrentValues(client: ClientConnection): void {
    for (const value of this.#current.values()) this.#send(client, value)
  }

  // Gaps

  announceTruncation(client: ClientConnection): void {
    const sessionId = this.#sessionId
    if (client.wantsEcho) client.send(ownNotification(TRUNCATED, { sessionId }), sessionId)
    if (this.#toldOfTruncation.has(client)) return
    this.#toldOfTruncation.add(client)
    this.requireResync(client, 'transcript_truncated')
  }

  /** Tells the clients with a truncated history that opening the session again now gets the whole. */
  offerWholeHistory(): void {
    for (const client of this.#participants.all) {
      if (this.#toldOfTruncation.has(client)) this.requireResync(client, 'history_available')
    }
    this.#toldOfTruncation = new WeakSet()
  }

  requireResync(client: ClientConnection, reason: ResyncReason): void {
    const sessionId = this.#sessionId
    client.send(ownNotification('state_resync_required', { sessionId, reason }), sessionId)
  }

  #sendRemainder(client: ClientConnection, replay: Pick<Replay, 'position'>): void {
    while (replay.position < this.#transcript.end) this.#sendNext(client, replay)
  }

  #sendNext(client: ClientConnection, replay: Pick<Replay, 'position'>): void {
    if (replay.position >= this.#transcript.start) {
      const next = this.#transcript.at(replay.position++)
      if (next) this.#send(client, next)
      return
    }
    this.announceTruncation(client)
    // A subagent must be announced before its updates.
    for (const subagent of this.#current.subagents()) this.#send(client, subagent)
    replay.position = this.#transcript.start
  }

  #send(client: ClientConnection, { update, childId }: SessionUpdate): void {
    client.send(updateNotification(childId ?? this.#sessionId, update), this.#sessionId)
  }
}
