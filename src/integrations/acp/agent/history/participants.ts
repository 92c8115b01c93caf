/*
 * The clients in one session. Each is in one of three states:
 *
 * - *Replaying*: it reads the transcript at its own pace, including what is added meanwhile.
 * - *Live*: it receives the agent's messages as they arrive.
 * - *Suspended*: it receives nothing while the agent replays the history for another client.
 */

import type { Message } from '../../messages.ts'
import type { ClientConnection } from '../client-connection.ts'

/** Beyond this, a client that is not live misses the oldest notifications that are not part of the history. */
const MAX_HELD_NOTIFICATIONS = 256

/** A client's progress through the history. */
export interface Replay {
  /** The next position of the transcript to send. */
  position: number
  /** Called in order when the client is live, or has left. */
  readonly callbacks: (() => void)[]
}

export class Participants {
  readonly #sessionId: string
  /** The client that last opened or prompted the session comes last. */
  readonly #live = new Set<ClientConnection>()
  readonly #replays = new Map<ClientConnection, Replay>()
  readonly #suspended = new Set<ClientConnection>()
  readonly #held = new Map<ClientConnection, Message[]>()

  constructor(sessionId: string) {
    this.#sessionId = sessionId
  }

  get all(): ClientConnection[] {
    return [...this.#suspended, ...this.#replays.keys(), ...this.#live]
  }

  get live(): ReadonlySet<ClientConnection> {
    return this.#live
  }

  get replays(): ReadonlyMap<ClientConnection, Replay> {
    return this.#replays
  }

  has(client: ClientConnection): boolean {
    return this.#live.has(client) || this.#replays.has(client) || this.#suspended.has(client)
  }

  /** Makes a client live, unless it is replaying or suspended. */
  add(client: ClientConnection): void {
    if (this.#replays.has(client) || this.#suspended.has(client)) return
    this.#live.delete(client)
    this.#live.add(client)
  }

  remove(client: ClientConnection): void {
    const replay = this.#replays.get(client)
    for (const clients of [this.#live, this.#replays, this.#suspended, this.#held]) clients.delete(client)
    for (const callback of replay?.callbacks ?? []) callback()
  }

  /** Replaces a replay in progress. Its callbacks wait for the new one. */
  startReplay(client: ClientConnection): Replay {
    const replay = { position: 0, callbacks: this.#replays.get(client)?.callbacks ?? [] }
    this.#live.delete(client)
    this.#replays.set(client, replay)
    return replay
  }

  endReplay(client: ClientConnection): void {
    const replay = this.#replays.get(client)
    if (!replay) return
    this.#replays.delete(client)
    this.#live.add(client)
    for (const callback of replay.callbacks) callback()
    this.#sendHeld(client)
  }

  /** Calls back when the client's replay has ended or it has left, and immediately if it is not replaying. */
  afterReplay(client: ClientConnection, callback: () => void): void {
    const replay = this.#replays.get(client)
    if (replay) replay.callbacks.push(callback)
    else callback()
  }

  suspendAllBut(requester: ClientConnection): void {
    for (const client of this.#live) {
      if (client !== requester && this.#live.delete(client)) this.#suspended.add(client)
    }
  }

  /** Makes the suspended clients live again, and returns them. */
  resumeSuspended(): ClientConnection[] {
    const clients = [...this.#suspended]
    const live = [...this.#live]
    this.#suspended.clear()
    for (const client of [...clients, ...live]) this.add(client)
    for (const client of clients) this.#sendHeld(client)
    return clients
  }

  /** Sends a notification to the live clients. Returns whether any of them can receive it. */
  broadcast(message: Message, except?: ClientConnection): boolean {
    let wasSent = false
    for (const client of this.#live) {
      if (client === except || client.send(message, this.#sessionId)) wasSent = true
    }
    return wasSent
  }

  /** Keeps a notification that the transcript does not retain for the clients that are not live yet. */
  hold(message: Message): void {
    for (const client of [...this.#replays.keys(), ...this.#suspended]) {
      const held = this.#held.get(client) ?? []
      if (held.push(message) > MAX_HELD_NOTIFICATIONS) held.shift()
      this.#held.set(client, held)
    }
  }

  #sendHeld(client: ClientConnection): void {
    for (const message of this.#held.get(client) ?? []) client.send(message, this.#sessionId)
    this.#held.delete(client)
  }
}
