/* The reads of an async iterator: they are answered in order, at once or when there is a value. */

import { asyncDispose } from '../../util/dispose.ts'
import { runSoon } from '../../util/run-soon.ts'
import type { FrameBatches, Subscription } from '../api/bus-like.ts'
import type { Frame } from '../api/event.ts'

export const NOTHING: unique symbol = /* @__PURE__ */ Symbol('nothing')
export const MAX_BATCH = 256

export type Result<T> = IteratorResult<T, undefined>

/** Where the values come from. */
export interface Feed<T> {
  /** Removes the next value. It may throw, and may run user code that reads, adds or closes. */
  takeForRead(): T | typeof NOTHING
  /** No value will come after a `takeForRead` that found none. */
  isOver(): boolean
}

/** Reads form a linked list: thousands may overlap, and both ends are reached in O(1). */
interface PendingRead {
  readonly isBatch: boolean
  readonly resolve: (result: Result<never>) => void
  readonly reject: (error: unknown) => void
  next: PendingRead | undefined
}

export class Reads<T> {
  readonly #feed: Feed<T>
  #first: PendingRead | undefined
  #last: PendingRead | undefined
  /** The feed is running. Reads that its user code makes wait until it returns. */
  #isTaking = false
  /** The feed threw in the middle of a batch. The next read gets that error. */
  #failure: { readonly error: unknown } | undefined

  constructor(feed: Feed<T>) {
    this.#feed = feed
  }

  get isWaiting(): boolean {
    return this.#first !== undefined
  }

  /** Throws what the feed throws. */
  tryTake(): T | typeof NOTHING {
    return this.#first || this.#isTaking ? NOTHING : this.#take()
  }

  next(): Promise<Result<T>> {
    return new Promise((resolve, reject) => this.add(false, resolve, reject))
  }

  nextBatch(): Promise<Result<T[]>> {
    return new Promise((resolve, reject) => this.add(true, resolve, reject))
  }

  add(isBatch: boolean, resolve: PendingRead['resolve'], reject: PendingRead['reject']): void {
    const read: PendingRead = { isBatch, resolve, reject, next: undefined }
    if (this.#first) (this.#last as PendingRead).next = read
    else this.#first = read
    this.#last = read
    this.serve()
  }

  /** Answers the first waiting read with a value that bypasses the feed. There must be one. */
  handOver(value: T): void {
    const read = this.#first as PendingRead
    this.#remove(read)
    read.resolve({ value: (read.isBatch ? [value] : value) as never, done: false })
  }

  /** Answers the waiting reads for as long as the feed has values, or is over. */
  serve(): void {
    for (let read = this.#first; read && !this.#isTaking; read = this.#first) {
      try {
        const value = (read.isBatch ? this.#takeBatch() : this.#take()) as never
        if (value === NOTHING && !this.#feed.isOver()) return
        // Off the list before it is called back, since its code may lead here again.
        this.#remove(read)
        read.resolve(value === NOTHING ? { value: undefined, done: true } : { value, done: false })
      } catch (error) {
        this.#remove(read)
        read.reject(error)
      }
    }
  }

  /** The feed has discarded its values, and with them an error that no read has got. */
  discardFailure(): void {
    this.#failure = undefined
  }

  /** An answered read leads to its promise, and so would keep its value alive. */
  #remove(first: PendingRead): void {
    this.#first = first.next
    if (!first.next) this.#last = undefined
  }

  #take(): T | typeof NOTHING {
    const failure = this.#failure
    this.#failure = undefined
    if (failure) throw failure.error
    const waiting = this.#first
    this.#isTaking = true
    try {
      return this.#feed.takeForRead()
    } finally {
      this.#isTaking = false
      if (this.#first !== waiting) runSoon(() => this.serve())
    }
  }

  #takeBatch(): T[] | typeof NOTHING {
    const batch: T[] = []
    try {
      for (let value = this.#take(); value !== NOTHING; value = this.#take()) {
        if (batch.push(value) === MAX_BATCH) break
      }
    } catch (error) {
      if (batch.length === 0) throw error
      this.#failure = { error }
    }
    return batch.length > 0 ? batch : NOTHING
  }
}

export function batchesOf(source: Subscription & { nextBatch(): Promise<Result<Frame[]>> }): FrameBatches {
  const batches: FrameBatches = {
    next: () => source.nextBatch(),
    return: (value?: unknown) => source.return(value) as Promise<never>,
    throw: (error?: unknown) => source.throw(error) as Promise<never>,
    [Symbol.asyncIterator]: () => source[Symbol.asyncIterator]() && batches,
    [asyncDispose]: () => source[asyncDispose](),
  }
  return batches
}
