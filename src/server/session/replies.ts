/*
 * The replies of one session that no client has confirmed, in their order.
 *
 * A reply is in one of two states:
 *
 * - *Due*: it waits for its turn to be sent.
 * - *Sent*: a transport took it, which does not prove that the client has it. Its fence (fences.ts) will: a client whose
 *   cursor is at or past the fence has the reply.
 *
 * A client that comes back with a cursor below the fence makes the reply due again, and that fence void. One at or past the
 * fence confirms the reply, which is then removed. Where a limit is reached, replies that were sent at least once are dropped,
 * the oldest first. A reply that no transport took is never dropped.
 */

import { utf8Length } from '../../core/payload/encoding-cache.ts'
import type { Cursor } from '../../protocol/cursor.ts'
import { createError, hasCode, invalidArgument } from '../../util/errors.ts'
import { toJson } from '../../util/json-depth.ts'

export interface SessionReply {
  readonly message: unknown
  /** UTF-8 bytes of its JSON. */
  readonly bytes: number
  /** The head of the bus when the reply was made: events up to here go out before it. */
  readonly at: Cursor
}

interface QueuedReply extends SessionReply {
  /** The number of its last sending; 0 where no transport took it yet. */
  sending: number
  /** Undefined until the place of the fence after the last sending is known. */
  fence: Cursor | undefined
}

interface ReplyLimits {
  readonly maxReplies: number
  readonly maxReplyBytes: number
}

/** The bytes that several queues may hold together. */
export class ReplyBudget {
  readonly #maxBytes: number
  readonly #closesLargest: boolean
  readonly #queues = new Set<ReplyQueue>()
  #bytes = 0

  /** The part of the bytes that cannot be dropped, because no transport has taken those replies. */
  unsentBytes = 0

  constructor(maxBytes: number, closesLargest = false) {
    this.#maxBytes = maxBytes
    this.#closesLargest = closesLargest
  }

  /** The queue that must give way to this reservation: the largest, if it holds more unsent bytes than `queue` would. */
  blockerOf(bytes: number, queue: ReplyQueue): ReplyQueue | undefined {
    if (!this.#closesLargest || this.#canFit(bytes)) return undefined
    const largest = [...this.#queues].reduce((a, b) => (b.unsentBytes > a.unsentBytes ? b : a), queue)
    return largest.unsentBytes > queue.unsentBytes + bytes ? largest : undefined
  }

  #canFit(bytes: number): boolean {
    return this.unsentBytes + bytes <= this.#maxBytes
  }

  /** Reserves bytes for a queue. To make room it has replies dropped: first of that queue, then of the others. */
  reserve(bytes: number, queue: ReplyQueue): boolean {
    // A reply that is refused anyway must not cost other sessions theirs.
    if (!this.#canFit(bytes)) return false
    this.#queues.add(queue)
    const fits = () => this.#bytes + bytes <= this.#maxBytes
    while (!fits() && queue.dropOldest());
    for (const other of fits() ? [] : this.#queues) {
      while (!fits() && other.dropOldest());
    }
    this.#bytes += bytes
    return true
  }

  release(bytes: number): void {
    this.#bytes -= bytes
  }

  remove(queue: ReplyQueue): void {
    this.#queues.delete(queue)
  }
}

export class ReplyQueue {
  readonly budget: ReplyBudget
  /** The number of the last reply that a transport took. */
  lastSending = 0
  readonly #limits: ReplyLimits
  /** The oldest first. So those that are sent stand in front of those that are due. */
  readonly #replies: QueuedReply[] = []
  #sentCount = 0
  #bytes = 0
  #unsentBytes = 0
  readonly #closeSession: () => void

  constructor(limits: ReplyLimits, budget: ReplyBudget, closeSession: () => void) {
    this.#closeSession = closeSession
    this.#limits = limits
    this.budget = budget
  }

  get unsentBytes(): number {
    return this.#unsentBytes
  }

  #countUnsent(bytes: number): void {
    this.#unsentBytes += bytes
    this.budget.unsentBytes += bytes
  }

  /** Closes the session that keeps a reply of this size out of the budget, if any. Runs that session's hooks. */
  evictBlocker(bytes: number): void {
    const { maxReplies, maxReplyBytes } = this.#limits
    const isFull = this.#replies.length >= maxReplies && !this.#replies[0]?.sending
    if (isFull || this.#unsentBytes + bytes > maxReplyBytes) return
    const blocker = this.budget.blockerOf(bytes, this)
    if (blocker) blocker.#closeSession()
  }

  /** False where the reply does not fit, though everything was dropped that may be. */
  add(reply: SessionReply): boolean {
    const { maxReplies, maxReplyBytes } = this.#limits
    while (this.#replies.length >= maxReplies || this.#bytes + reply.bytes > maxReplyBytes) {
      if (!this.dropOldest()) return false
    }
    if (!this.budget.reserve(reply.bytes, this)) return false
    this.#bytes += reply.bytes
    this.#countUnsent(reply.bytes)
    this.#replies.push({ ...reply, sending: 0, fence: undefined })
    return true
  }

  /** The reply that is sent next. */
  get next(): SessionReply | undefined {
    return this.#replies[this.#sentCount]
  }

  /** A transport took the reply. Returns the number of this sending; undefined where the reply was dropped meanwhile. */
  markSent(reply: SessionReply): number | undefined {
    const next = this.#replies[this.#sentCount]
    if (next !== reply) return undefined
    this.#sentCount++
    if (next.sending === 0) this.#countUnsent(-next.bytes)
    next.fence = undefined
    next.sending = ++this.lastSending
    return next.sending
  }

  /**
   * The fence after a sending stands at this place. Does nothing where the reply is due again, which makes the fence void.
   */
  setFence(sending: number, fence: Cursor): void {
    const reply = this.#replies.find((one, index) => index < this.#sentCount && one.sending === sending)
    if (reply) reply.fence ??= fence
  }

  /**
   * A client came back with this cursor, or with one that the bus does not know. Replies after the last fence that the
   * cursor has passed are due again. Those before it stay as they are, until `confirmSent`.
   */
  resendBeyond(cursor: Cursor | undefined): void {
    this.#resendUnless(({ fence }) => !!cursor && !!fence && isAtOrPast(cursor, fence))
  }

  /** The replies after the sending with this number have not arrived. They are due again. */
  resendAfter(lastSending: number): void {
    this.#resendUnless(({ sending }) => sending <= lastSending)
  }

  /** Goes back from the last reply that was sent to the first one that has arrived. */
  #resendUnless(hasArrived: (reply: QueuedReply) => boolean): void {
    while (this.#lastSent && !hasArrived(this.#lastSent)) this.#sentCount--
  }

  get #lastSent(): QueuedReply | undefined {
    return this.#replies[this.#sentCount - 1]
  }

  /** The client has every reply that is not due. */
  confirmSent(): void {
    while (this.#sentCount > 0) this.dropOldest()
  }

  /** Drops the oldest reply, if a transport took it at least once. False where there is none. */
  dropOldest(): boolean {
    if (!this.#replies[0]?.sending) return false
    const { bytes } = this.#replies.shift() as QueuedReply
    if (this.#sentCount > 0) this.#sentCount--
    this.#bytes -= bytes
    this.budget.release(bytes)
    return true
  }

  clear(): void {
    this.#replies.length = this.#sentCount = 0
    this.budget.release(this.#bytes)
    this.#countUnsent(-this.#unsentBytes)
    this.budget.remove(this)
    this.#bytes = 0
  }
}

function isAtOrPast(cursor: Cursor, fence: Cursor): boolean {
  return cursor.epoch === fence.epoch && cursor.id >= fence.id
}

/** UTF-8 bytes of a message's JSON. Throws `TypeError` where JSON cannot carry it. */
export function bytesOf(message: unknown): number {
  try {
    return utf8Length(toJson(message))
  } catch (cause) {
    const isTooDeep = hasCode(cause, 'too_deep')
    if (isTooDeep) throw createError('too_deep', 'message is nested too deeply', { type: TypeError, cause })
    throw invalidArgument('message must be JSON', cause)
  }
}
