/*
 * One session of an agent, as the clients that share it see it: who takes part, what has happened, and which requests wait.
 *
 * A session is *live* from the agent's answer that has opened it until it is closed. Before that, the first request to load it
 * is with the agent, and others wait for its answer.
 *
 * A client takes part in one of two ways:
 *
 * - *Joining*: it reads the transcript, as fast as it takes that.
 * - *Member*: it has read the transcript, and gets what happens from then on.
 */

import { fieldsOf, type Message, notification, ownNotification } from '../messages.ts'
import { retentionOf } from '../protocol.ts'
import { HISTORY } from '../wire.ts'
import type { ClientConnection } from './client-connection.ts'
import { CurrentValues } from './current-values.ts'
import type { ClientRequest } from './requests.ts'
import type { Transcript, TranscriptEntry, Transcripts, Update } from './transcript.ts'

/** The result with which an agent has opened a session: its modes and options. */
type SessionState = Record<string, unknown>

interface Joining {
  /** How far the client has read the transcript. */
  position: number
  /** Called when the client has become a member, or has left. */
  readonly callbacks: (() => void)[]
}

export class LiveSession {
  readonly id: string
  readonly #transcripts: Transcripts
  #transcript: Transcript
  #state: SessionState | undefined
  #isOpening = false
  #hasHistory = true
  readonly currentValues = new CurrentValues()
  readonly #members = new Set<ClientConnection>()
  /** Members who do not get what the agent replays for another client. */
  #bystanders: ClientConnection[] = []
  readonly #joining = new Map<ClientConnection, Joining>()
  readonly #toldOfLoss = new WeakSet<ClientConnection>()
  /** Requests that wait for the end of another client's turn, or for the agent's answer to another client's `session/load`. */
  #waiting: ClientRequest[] = []
  /** The client whose turn runs, or ran last. */
  prompter: ClientConnection | undefined
  /** The client that has asked for the history, until that begins. */
  awaitsHistory: ClientConnection | undefined
  /** A client closed the session while all others were disconnected. It ends unless one of them returns. */
  isClosing = false

  constructor(id: string, transcripts: Transcripts) {
    this.id = id
    this.#transcripts = transcripts
    this.#transcript = transcripts.create(true)
  }

  /** Undefined where the session is not live. */
  get state(): SessionState | undefined {
    return this.#state
  }

  /** The agent is asked to load the session. */
  get isOpening(): boolean {
    return this.#isOpening
  }

  /** A client has not read the transcript to its end. */
  get isBeingJoined(): boolean {
    return this.#joining.size > 0
  }

  get members(): ClientConnection[] {
    return [...this.#members]
  }

  /** Clients that join the session get its history from the transcript. Otherwise the agent has more of it. */
  get hasHistory(): boolean {
    return this.#hasHistory && this.#transcript.isWhole
  }

  /** Everybody who takes part. */
  get clients(): ClientConnection[] {
    return [...this.#members, ...this.#joining.keys(), ...this.#bystanders]
  }

  /** The agent is asked to load the session, or to resume it without its history. */
  opening(hasHistory: boolean): void {
    this.#isOpening = true
    this.#hasHistory = hasHistory
    for (const [client, joining] of this.#joining) {
      while (joining.position < this.#transcript.end) this.#sendNext(client, joining)
      this.#joined(client, joining)
    }
    this.#bystanders = this.members
    this.#members.clear()
    this.#transcript.empty()
    this.#transcript = this.#transcripts.create(hasHistory)
  }

  /** The agent has answered: with the state of the session, or with an error. */
  opened(result: unknown): void {
    this.#isOpening = false
    for (const client of this.#bystanders) this.include(client)
    this.#bystanders = []
    if (typeof result !== 'object') {
      this.#hasHistory = false
      return
    }
    const { sessionId: _, ...state } = fieldsOf(result)
    this.#state = state
  }

  /** Tells the client that has asked for it: everything it got before comes again, also what was still on its way. */
  historyBegins(): void {
    this.awaitsHistory?.send(ownNotification(HISTORY, { sessionId: this.id }), this.id)
    this.awaitsHistory = undefined
  }

  // Clients

  /** Sends a client the transcript, or nothing of it, and makes it a member. */
  join(client: ClientConnection, wantsHistory: boolean): void {
    // If it still reads the transcript, what waits for the end of that goes on waiting.
    const { position = this.#transcript.end, callbacks = [] } = this.#joining.get(client) ?? {}
    this.#joining.delete(client)
    this.leave(client)
    const joining = { position: wantsHistory ? 0 : position, callbacks }
    this.#joining.set(client, joining)
    if (!wantsHistory) this.#sendCurrent(client, 'state')
    void this.#bringHistory(client, joining)
  }

  /** Makes a client a member that uses the session without having asked for it. */
  include(client: ClientConnection): void {
    if (!this.#joining.has(client)) this.#members.add(client)
  }

  /** Calls back when the client is a member, or has left. */
  onceJoined(client: ClientConnection, callback: () => void): void {
    const joining = this.#joining.get(client)
    if (joining) joining.callbacks.push(callback)
    else callback()
  }

  leave(client: ClientConnection): void {
    const { callbacks } = this.#joining.get(client) ?? { callbacks: [] }
    this.#members.delete(client)
    this.#bystanders = this.#bystanders.filter((other) => other !== client)
    this.#joining.delete(client)
    for (const callback of callbacks) callback()
  }

  /** Sends a message to all members but one. Returns whether anybody got it. */
  tell(message: Message, except?: ClientConnection): boolean {
    let wasSent = false
    for (const client of this.#members) {
      if (client !== except && client.send(message, this.id)) wasSent = true
    }
    return wasSent
  }

  /** Notes an update for those that join later, and what it changes about modes and options. */
  note(update: Update, childId?: string): void {
    const entry = { update, childId }
    const retention = retentionOf(update)
    if (retention === 'live') {
      // Clients that are present but not members would never get it. They may not know of a child yet.
      const others = childId === undefined ? [...this.#joining.keys(), ...this.#bystanders] : []
      for (const client of others) this.#send(client, entry)
      return
    }
    this.historyBegins()
    if (retention !== 'history') this.currentValues.set(entry)
    // Clients that read the history while it comes may have the beginning of a text, and would miss the rest of it.
    if (retention !== 'latest') this.#transcript.add(entry, !this.#isOpening)
    if (!this.#state || childId !== undefined) return
    const { sessionUpdate, currentModeId, configOptions } = update
    if (sessionUpdate === 'config_option_update') this.#state.configOptions = configOptions
    else if (sessionUpdate === 'current_mode_update') {
      this.#state.modes = { ...fieldsOf(this.#state.modes), currentModeId }
    }
  }

  async #bringHistory(client: ClientConnection, joining: Joining): Promise<void> {
    // It may leave meanwhile, or join anew.
    while (this.#joining.get(client) === joining) {
      const isAtEnd = joining.position >= this.#transcript.end
      // While the agent loads the session, it says much at once. A client that is not there yet reads that from the transcript.
      const pause = isAtEnd && !this.#isOpening ? undefined : client.whenReady(this.id)
      if (pause) await pause
      else if (isAtEnd) this.#joined(client, joining)
      else this.#sendNext(client, joining)
    }
  }

  #sendNext(client: ClientConnection, joining: Joining): void {
    const entry = this.#transcript.at(joining.position)
    if (entry) {
      this.#send(client, entry)
      joining.position++
    } else {
      this.announceLoss(client)
      this.#sendCurrent(client, 'state')
      joining.position = this.#transcript.start
    }
  }

  #sendCurrent(client: ClientConnection, retention: 'state' | 'latest'): void {
    for (const entry of this.currentValues.of(retention)) this.#send(client, entry)
  }

  #send(client: ClientConnection, { update, childId = this.id }: TranscriptEntry): void {
    client.send(updateOf(childId, update), this.id)
  }

  #joined(client: ClientConnection, { callbacks }: Joining): void {
    this.#joining.delete(client)
    this.#members.add(client)
    this.#sendCurrent(client, 'latest')
    for (const callback of callbacks) callback()
  }

  /** Once, since clients load the session again when they hear of it, which brings no more. */
  announceLoss(client: ClientConnection): void {
    if (this.#toldOfLoss.has(client)) return
    this.#toldOfLoss.add(client)
    const data = { sessionId: this.id, reason: 'transcript_truncated' }
    client.send(ownNotification('state_resync_required', data), this.id)
  }

  /** To be called when the session is not live any more, or will be loaded anew. */
  close(): void {
    for (const client of this.clients) this.leave(client)
    this.#transcript.empty()
  }

  // Requests that wait

  wait(request: ClientRequest): void {
    this.#waiting.push(request)
  }

  get waiting(): readonly ClientRequest[] {
    return this.#waiting
  }

  /** Removes the request that has waited longest, and returns it. */
  nextWaiting(): ClientRequest | undefined {
    return this.#waiting.shift()
  }

  /** Removes the waiting requests that are meant, and returns them. */
  removeWaiting(isMeant: (request: ClientRequest) => boolean = () => true): ClientRequest[] {
    const removed = this.#waiting.filter(isMeant)
    this.#waiting = this.#waiting.filter((request) => !removed.includes(request))
    return removed
  }
}

export function updateOf(sessionId: string, update: Update): Message {
  return notification('session/update', { sessionId, update })
}
