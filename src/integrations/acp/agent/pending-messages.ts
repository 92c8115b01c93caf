/*
 * Bounds the memory of clients' messages while they wait for an agent, or for its response. All bridges share the limit, as they
 * share the heap. It applies separately to requests and to other messages, since a request may be waiting for one of those.
 */

import { memoryLimit } from '../../../core/memory/heap.ts'
import { CHARACTER_BYTES, OBJECT_BYTES } from '../../../core/memory/memory-of.ts'
import { countOf } from '../../../util/json-depth.ts'
import { isRequest, type Message } from '../messages.ts'

/** What each holder has beside the shared limit, so that large messages never lock out a Stop, a load or a short prompt. */
const ALLOWANCE_BYTES = 65_536

/** An agent that has read everything gets a response of this weight in any case, or stalled agents could hold up its turn and its Stop. */
const MODEST_BYTES = 2 ** 20

/** One message counts for at most this share of the limit, so the largest that `maxBodyBytes` allows fits beside some others. */
const MAX_SHARE = 7 / 8

const weights = /* @__PURE__ */ new WeakMap<object, number>()
const requests = { bytes: 0 }
const others = { bytes: 0 }

function poolOf(message: Message): { bytes: number } {
  return isRequest(message) ? requests : others
}

function sharedLimit(): number {
  return Math.floor(memoryLimit() / 2)
}

/** Records the estimated memory of a message. Walking a million parsed objects would take as much memory again. */
export function weigh(message: Message, json: string): void {
  const bytes = CHARACTER_BYTES * json.length + OBJECT_BYTES * (countOf('{', json) + countOf('[', json))
  setWeight(message, bytes)
}

function setWeight(message: Message, bytes: number): void {
  weights.set(message, Math.min(bytes, Math.floor(MAX_SHARE * sharedLimit())))
}

/** Why a message does not fit. Short enough for the reason of a WebSocket's close. */
export function pendingLimitText(): string {
  return `pending messages exceed ${sharedLimit()} bytes, the limit for the server's heap: try again later`
}

export function isModest(message: Message): boolean {
  return weightOf(message) <= MODEST_BYTES
}

/** The messages that one agent or socket holds. */
export class PendingMessages {
  readonly #small = new Set<Message>()
  readonly #large = new Set<Message>()
  #allowance = ALLOWANCE_BYTES

  hasRoomFor(message: Message): boolean {
    const bytes = weightOf(message)
    return bytes <= this.#allowance || poolOf(message).bytes + bytes <= sharedLimit()
  }

  /** Whether the message is large, and more like it might not fit. */
  isCrowding(message: Message): boolean {
    return this.#large.has(message) && poolOf(message).bytes > sharedLimit() / 2
  }

  /** Counts the message, even if there is no room for it. */
  add(message: Message): void {
    const bytes = weightOf(message)
    if (bytes <= this.#allowance) {
      this.#small.add(message)
      this.#allowance -= bytes
    } else {
      this.#large.add(message)
      poolOf(message).bytes += bytes
    }
  }

  delete(message: Message): void {
    if (this.#small.delete(message)) this.#allowance += weightOf(message)
    else if (this.#large.delete(message)) poolOf(message).bytes -= weightOf(message)
  }

  /** Counts `rest` in place of the message, if that is still pending. Only this many of its characters remain in memory. */
  shrink(message: Message, rest: Message, length: number): void {
    if (!this.#small.has(message) && !this.#large.has(message)) return
    this.delete(message)
    setWeight(rest, CHARACTER_BYTES * length)
    this.add(rest)
  }

  clear(): void {
    for (const message of [...this.#small, ...this.#large]) this.delete(message)
  }
}

/** 0 for a message that the bridge has made. */
function weightOf(message: Message): number {
  return weights.get(message) ?? 0
}
