/**
 * The events that this node publishes, on their way to the stream: in order, and each at most once.
 *
 * Events that wait are appended together, in one step that Redis takes whole or not at all. The next step is sent when this
 * node has read the one before, so nothing overtakes anything. A step that was sent is
 *
 * - *stored*: Redis has said so. Its events are confirmed as this node reads them.
 * - *refused*, as by a Redis that is out of memory: it is sent again.
 * - *unanswered*, because the connection was lost: the node reads what the stream has. If the step is not there, it is sent
 *   again. If the stream has dropped events that were not read, the step may have been among them, and is rejected.
 *
 * The end of the stream goes the same way, as a step of its own.
 */

import type { BusEvent } from '../core/event.ts'
import { freshEpoch } from '../core/options.ts'
import { runSoon } from '../util/run-soon.ts'
import { after, now, sleep } from '../util/timer.ts'
import { BackendUnavailableError, errorCodeOf } from './errors.ts'
import type { NodeLog, Restart } from './node-log.ts'
import { parseEvent } from './redis-stream.ts'

const MAX_STEP_EVENTS = 500
const MAX_STEP_LENGTH = 1_000_000
/** Events that may wait for a Redis that is known to be away. */
const MAX_WAITING = 10_000
const RETRY_STEP_MS = 100

interface PendingPublish {
  /** The event without its id. Undefined for the end of the stream. */
  readonly json: string | undefined
  readonly deadline: number
  readonly resolve: (event: BusEvent | undefined) => void
  readonly reject: (error: unknown) => void
}

/** Publishes that were sent together. */
interface Step {
  readonly publishes: readonly PendingPublish[]
  /** The marks of its events are this, a dot, and their place from 1 on. */
  readonly mark: string
  readonly epoch: string
  /** The last id that this node had read when the step was sent. */
  readonly sentAfter: number
  /** `sentAfter` of the first time that the step was sent: if it is stored, then after that id. */
  readonly firstSentAfter: number
  /** The id of its first event, once that is known; else 0. */
  firstId: number
  confirmedCount: number
  /** The stream has dropped events that this node has not read, perhaps these. */
  mayBeDropped: boolean
}

export class PublishQueue {
  /** Names this node in the marks of its events. */
  readonly #publisher = freshEpoch()
  readonly #log: NodeLog
  readonly #timeoutMs: number
  /** All that are not settled, the oldest first. */
  readonly #pending = new Set<PendingPublish>()
  #unsent: PendingPublish[] = []
  /** The step that was sent, until this node has read it back. */
  #step: Step | undefined
  #stepCount = 0
  #isFlushing = false
  #lastError: unknown
  #stopTimer: (() => void) | undefined
  #onIdle: (() => void)[] = []

  constructor(log: NodeLog, timeoutMs: number) {
    this.#log = log
    this.#timeoutMs = timeoutMs
  }

  /** How many events may still get an id. */
  get size(): number {
    return this.#pending.size
  }

  /**
   * Appends an event, given as JSON without its id. Resolves with the event once this node has it, and with undefined where
   * the stream has ended. Rejects with `BackendUnavailableError`.
   */
  publish(json: string): Promise<BusEvent | undefined> {
    return this.#add(json)
  }

  /** Ends the stream after everything that was published before. Resolves once this node has read that far. */
  async end(): Promise<void> {
    await this.#add(undefined)
  }

  /** Resolves when nothing is pending any more. */
  idle(): Promise<void> {
    return new Promise((resolve) => {
      this.#onIdle.push(resolve)
      this.#checkIdle()
    })
  }

  /** Sends what waits, together with whatever else is published in this moment. */
  flushSoon(): void {
    if (this.#isFlushing) return
    this.#isFlushing = true
    runSoon(() => {
      this.#isFlushing = false
      this.#flush()
    })
  }

  /** This node has read an event. */
  onEvent(event: BusEvent, mark: string): void {
    const step = this.#step
    if (step === undefined || !mark.startsWith(`${step.mark}.`)) return
    const place = Number(mark.slice(step.mark.length + 1))
    step.firstId = event.id + 1 - place
    this.#confirm(step, place, event)
  }

  /** This node goes on elsewhere in the stream, or in another one. */
  onRestart({ reason, earliestAvailableId }: Restart): void {
    const step = this.#step
    if (step === undefined) return
    if (step.firstId === 0) step.mayBeDropped ||= step.sentAfter + 1 < earliestAvailableId
    else {
      const isPassed = step.firstId + step.publishes.length <= earliestAvailableId
      if (isPassed || reason === 'epoch_reset') this.#confirm(step)
    }
  }

  /** This node has read the end of the stream. What is still pending is not in it. */
  onEnd(): void {
    this.#step = undefined
    this.#unsent = []
    for (const publish of this.#pending) this.#settle(publish, undefined)
  }

  #add(json: string | undefined): Promise<BusEvent | undefined> {
    return new Promise((resolve, reject) => {
      const publish = { json, deadline: now() + this.#timeoutMs, resolve, reject }
      if (!this.#log.isConnected && this.#unsent.length >= MAX_WAITING) {
        reject(this.#errorOf(publish))
        return
      }
      this.#pending.add(publish)
      this.#unsent.push(publish)
      this.#startTimer()
      this.flushSoon()
    })
  }

  #flush(): void {
    if (this.#step !== undefined || !this.#log.isFollowing) return
    const publishes = this.#takeUnsent()
    if (publishes.length > 0) void this.#send(publishes)
  }

  /** Takes as many publishes as fit into one step. */
  #takeUnsent(): PendingPublish[] {
    const publishes: PendingPublish[] = []
    let length = 0
    let taken = 0
    for (const publish of this.#unsent) {
      const isEnd = publish.json === undefined
      if (publishes.length === MAX_STEP_EVENTS || length > MAX_STEP_LENGTH || (isEnd && taken > 0)) break
      publishes.push(publish)
      length += publish.json?.length ?? 0
      taken++
      if (isEnd) break
    }
    this.#unsent = this.#unsent.slice(taken)
    return publishes
  }

  /** Sends publishes as a new step, or `lost` again, whose answer never came. */
  async #send(publishes: readonly PendingPublish[], lost?: Step): Promise<void> {
    const { epoch, head } = this.#log
    const step: Step = {
      publishes,
      mark: lost?.mark ?? `${this.#publisher}.${++this.#stepCount}`,
      epoch,
      sentAfter: head,
      firstSentAfter: lost?.firstSentAfter ?? head,
      firstId: 0,
      confirmedCount: 0,
      mayBeDropped: false,
    }
    this.#step = step
    let isUnanswered = false
    try {
      const answer = await this.#append(step)
      this.#lastError = undefined
      if (typeof answer === 'number') return this.#stored(step, answer)
      // This node reads the end before long, which settles everything.
      if (answer === 'ended') return
    } catch (error) {
      this.#lastError = error
      isUnanswered = errorCodeOf(error) === ''
      await sleep(RETRY_STEP_MS)
    }
    await this.#recover(step, isUnanswered)
  }

  #append({ epoch, mark, publishes, firstSentAfter }: Step): Promise<number | 'epoch' | 'ended'> {
    const { stream } = this.#log
    const events = publishes.flatMap(({ json }) => json ?? [])
    return events.length > 0 ? stream.append(epoch, mark, firstSentAfter, events) : stream.end(epoch)
  }

  /** Redis has the step. Mostly this node has read it, or is about to. */
  #stored(step: Step, lastId: number): void {
    const { epoch, head } = this.#log
    step.firstId = lastId + 1 - step.publishes.length
    if (this.#step !== step || (epoch === step.epoch && head < lastId)) return
    this.#confirm(step)
    // This node has read other events under these ids, so the stream is not the one that it knows.
    if (epoch === step.epoch) this.#log.compare().catch(() => {})
  }

  /** Finds out whether the step is in the stream, and sends it again if not. */
  async #recover(step: Step, isUnanswered: boolean): Promise<void> {
    try {
      await this.#log.persist(() => this.#log.catchUp())
    } catch {
      // The bus is closed, so everything is settled.
      return
    }
    if (this.#step !== step) return
    this.#step = undefined
    const isWhole = step.publishes.every((publish) => this.#pending.has(publish))
    if (isUnanswered && step.mayBeDropped) for (const publish of step.publishes) this.#fail(publish)
    // In the same epoch the same step, which Redis stores once however often it arrives.
    else if (isUnanswered && isWhole && step.epoch === this.#log.epoch && this.#log.isFollowing) {
      void this.#send(step.publishes, step)
      return
    } else this.#unsent = [...step.publishes.filter((publish) => this.#pending.has(publish)), ...this.#unsent]
    this.#flush()
  }

  /**
   * Confirms the first `count` publishes of a step, of which this node has read `last`. It may have missed others, which are
   * in the stream all the same.
   */
  #confirm(step: Step, count = step.publishes.length, last?: BusEvent): void {
    for (; step.confirmedCount < count; step.confirmedCount++) {
      const publish = step.publishes[step.confirmedCount] as PendingPublish
      const id = step.firstId + step.confirmedCount
      this.#settle(publish, id === last?.id ? last : parseEvent(id, publish.json as string))
    }
    if (count < step.publishes.length) return
    this.#step = undefined
    this.flushSoon()
  }

  #settle(publish: PendingPublish, event: BusEvent | undefined): void {
    if (!this.#pending.delete(publish)) return
    publish.resolve(event)
    this.#checkIdle()
  }

  #fail(publish: PendingPublish): void {
    if (!this.#pending.delete(publish)) return
    publish.reject(this.#errorOf(publish))
    this.#checkIdle()
  }

  #errorOf({ json }: PendingPublish): BackendUnavailableError {
    const what = json === undefined ? 'end' : 'publish'
    return new BackendUnavailableError(what, this.#timeoutMs, this.#lastError ?? this.#log.lastError)
  }

  #checkIdle(): void {
    if (this.#pending.size > 0) return
    this.#stopTimer?.()
    this.#stopTimer = undefined
    for (const resolve of this.#onIdle.splice(0)) resolve()
  }

  /** One timer, for the oldest publish: all wait equally long. */
  #startTimer(): void {
    const [oldest] = this.#pending
    if (this.#stopTimer !== undefined || oldest === undefined) return
    this.#stopTimer = after(Math.max(0, oldest.deadline - now()), () => this.#expire(), 'awaited')
  }

  #expire(): void {
    this.#stopTimer = undefined
    const time = now()
    const step = this.#step
    for (const publish of this.#pending) {
      if (publish.deadline > time) break
      // The event is in the stream, though this node could not read it.
      if (step !== undefined && step.firstId > 0 && step.publishes.includes(publish)) this.#confirm(step)
      else this.#fail(publish)
    }
    this.#unsent = this.#unsent.filter((publish) => this.#pending.has(publish))
    this.#startTimer()
  }
}
