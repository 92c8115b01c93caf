/**
 * The payloads on the one channel of a database. A payload must be shorter than 8,000 bytes.
 *
 * - `[key]`: the log has changed.
 * - `[key, epoch, lastId, batchKey]`: a batch was appended. If its events fit, a line with the JSON of each follows.
 * - `<n>/<count> <text>`: a part of a broadcast. Joined, the parts have two lines for each message: the key as JSON, and the message.
 *   They are sent in one transaction, so they arrive together. The numbers also keep PostgreSQL from dropping equal parts.
 */

import type { LogEntry } from '../log/shared-log.ts'

/** Receives the notifications of one key. */
export interface Watcher {
  onEntries(entries: readonly LogEntry[]): void
  /** `batchKey` is the dedup key of a batch that was too large for its notification. */
  onChange(batchKey?: string): void
  onBroadcast(message: string): void
}

/** Whole code points, of up to four bytes each. */
const PART = /.{1,1990}/gsu
const MESSAGES_PER_BROADCAST = 200

/** Sends one broadcast at a time, which keeps messages in order and leaves connections for stored events. */
export class Outbox {
  /** Resolves when everything that was added has been sent or has failed. */
  idle: Promise<void> = Promise.resolve()
  readonly #send: (payloads: string[]) => Promise<void>
  #next: { readonly messages: string[]; readonly sent: Promise<void> } | undefined

  constructor(send: (payloads: string[]) => Promise<void>) {
    this.#send = send
  }

  /** Settles like the broadcast that carries the message. */
  add(key: string, message: string): Promise<void> {
    if (!this.#next || this.#next.messages.length === MESSAGES_PER_BROADCAST) {
      const messages: string[] = []
      const sent = this.idle.then(() => {
        if (this.#next?.messages === messages) this.#next = undefined
        const parts = messages.join('\n').match(PART) ?? []
        return this.#send(parts.map((part, at) => `${at + 1}/${parts.length} ${part}`))
      })
      this.#next = { messages, sent }
      this.idle = sent.catch(() => {})
    }
    this.#next.messages.push(`${JSON.stringify(key)}\n${message}`)
    return this.#next.sent
  }
}

/** Passes the notifications of one connection to their watchers. */
export class NotificationReader {
  readonly #watchersOf: (key: string) => Iterable<Watcher>
  #parts: string[] = []

  constructor(watchersOf: (key: string) => Iterable<Watcher>) {
    this.#watchersOf = watchersOf
  }

  /** Never throws: it runs in an event listener of `pg`. */
  read(payload: string): void {
    try {
      if (payload.startsWith('[')) this.#readChange(payload)
      else this.#readPart(payload)
    } catch {
      // Another program sent it.
    }
  }

  #readChange(payload: string): void {
    const [header, ...events] = payload.split('\n')
    const [key, epoch, lastId, batchKey] = JSON.parse(header as string)
    for (const watcher of this.#watchersOf(key)) {
      if (events.length === 0) watcher.onChange(batchKey)
      else {
        const firstId = lastId + 1 - events.length
        watcher.onEntries(
          events.map((json, at) => ({ id: firstId + at, epoch, json, dedupKey: `${batchKey}.${at + 1}` })),
        )
      }
    }
  }

  #readPart(payload: string): void {
    const [prefix = '', number, count] = /^(\d+)\/(\d+) /.exec(payload) ?? []
    if (number === '1') this.#parts = []
    if (Number(number) !== this.#parts.length + 1) return
    this.#parts.push(payload.slice(prefix.length))
    if (number !== count) return
    const lines = this.#parts.splice(0).join('').split('\n')
    for (let at = 0; at + 1 < lines.length; at += 2) {
      for (const watcher of this.#watchersOf(JSON.parse(lines[at] as string)))
        watcher.onBroadcast(lines[at + 1] as string)
    }
  }
}
