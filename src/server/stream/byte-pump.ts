/*
 * Moves chunks of whole frames from a source to a sink. It knows neither a bus nor a server.
 *
 * - *Open*: it writes while the sink is ready and the source has something. An idle stream gets heartbeats.
 * - *Finishing*: the source is not asked any more. The sink delivers what it was given.
 * - *Closed*: everything was delivered, the client has gone, or the stream was cut off.
 *
 * In each state, a stream whose client takes nothing for `stallTimeoutMs` is cut off. That is judged by what the sink still
 * holds: a small heartbeat to a dead peer is always written without an error.
 *
 * Under load, a write waits for its turn: see `LoopShare`. The source is still read whenever it asks, and its chunks are held
 * here, so the wait overflows no subscriber's queue.
 *
 * A stream with a duration limit finishes with a handover shortly before it, and is cut off when it is reached.
 */

import { printUnhandled } from '../../util/print-unhandled.ts'
import { runSoon } from '../../util/run-soon.ts'
import { after, now } from '../../util/timer.ts'
import { CHUNK_BYTES, type Chunk } from './chunk.ts'
import { eventLoop, type Writer } from './loop-share.ts'
import { limitDuration } from './max-duration.ts'

/**
 * Why a stream ended, as passed to `onClose`.
 *
 * - `'disconnected'`: the client left, or continues with another request, as after a poll or `maxDurationMs`.
 * - `'aborted'`: the `signal` option aborted.
 * - `'evicted'`: the client fell so far behind that its next event was no longer retained, or its replay held too many
 *   old events in memory.
 * - `'stalled'`: the client read nothing for `stallTimeoutMs`.
 * - `'ended'`: the bus ended, and every event was written.
 * - `'closed'`: the bus was closed.
 * - `'limit'`: the bus had reached `maxSubscribers`.
 * - `'error'`: the request was invalid, or the snapshot, the bus's backend or the response failed.
 */
export type EndReason =
  | 'disconnected'
  | 'aborted'
  | 'evicted'
  | 'stalled'
  | 'ended'
  | 'closed'
  | 'limit'
  | 'error'

/** Takes the chunks: a response, or the body of one. */
export interface Sink {
  /**
   * Takes a chunk. `ready`: it takes the next one at once. Otherwise it calls `pump.onReady` when it does. Until then, the
   * chunk was `accepted`, or is `blocked`: it waits for room itself.
   */
  write(chunk: Chunk): 'ready' | 'accepted' | 'blocked'
  /** About how many bytes it holds that the client has not taken. */
  unsentBytes(): number
  /** Ends the stream after what was written, then calls `pump.onClosed`. */
  finish(): void
  /** Ends the stream at once. */
  abort(): void
  /** The stream is closed: the sink removes its listeners. */
  onClosed(reason: EndReason): void
}

/** Makes the chunks. */
export interface Source {
  /** The first chunk; may be empty. */
  opening(): Uint8Array
  /** The opening was written. */
  onOpened?(): void
  /**
   * The next chunk, or the reason why there will be none. Undefined if there is nothing yet; the source then calls `pump.wake` once
   * there is. A source that throws ends the stream with `error`.
   */
  next(): Chunk | EndReason | undefined
  /** The sink has room for the last chunk. */
  onAccepted?(): void
  /** The chunk for an idle stream; may be empty. */
  heartbeat(): Uint8Array
  /** The last chunk of a stream that reaches its duration limit; may be empty. */
  handover?(): Uint8Array
  /** Nothing more is asked of the source. Its client may still have to take what was written. */
  onFinishing(): void
  /** The stream is closed: the source frees what it holds. */
  onClosed(reason: EndReason): void
}

/** How long a stream may stay open. Both may be `Infinity`. */
export interface DurationLimits {
  readonly maxDurationMs: number
  /** Applies after `onUnobserved`. */
  readonly unobservedDurationMs: number
}

/** How many times within `stallTimeoutMs` a pump looks whether its client is stuck. */
const LOOKS_PER_STALL = 4

/** One event may wake thousands of pumps, so they share a microtask. */
let woken: BytePump[] = []

function wakeAll(): void {
  const pumps = woken
  woken = []
  for (const pump of pumps) pump.wake()
  eventLoop.ensureTurn()
}

export class BytePump implements Writer {
  /** Bytes given to the sink, or held for it. */
  bytes = 0
  lastTurn = -1
  /** It waits for its turn to write. */
  isInLine = false
  /** Whose line it waits in. Without one, as before the first live event, it never waits. */
  #room: object | undefined
  /** What the next write takes, up to `CHUNK_BYTES`. */
  #held: Uint8Array[] | undefined
  #heldBytes = 0
  #isWoken = false
  #isRunning = false
  /** The sink is busy with chunks that were held. That is not its client's fault, so the source is read meanwhile. */
  #isReadingAhead = false
  readonly #source: Source
  readonly #heartbeatMs: number
  #stallTimeoutMs: number
  readonly #limits: DurationLimits | undefined
  #sink: Sink | undefined
  #isReady = false
  /** The source has nothing, and will wake this. */
  #isWaiting = false
  /** Set once the stream is finishing. */
  #endReason: EndReason | undefined
  #isClosed = false
  /** When the last chunk was written, or a heartbeat was due. */
  #lastWriteAt = 0
  /** Whether the client had taken everything when it was last looked at. */
  #isIdle = true
  /** When the client last took something, and how many bytes it had by then. */
  #lastTakenAt = 0
  #takenBytes = 0
  #cancelTimer: (() => void) | undefined
  #isHandoverDue = false
  #cancelDuration: (() => void) | undefined

  /**
   * An idle stream gets a heartbeat every `heartbeatMs`. A client may take nothing for `stallTimeoutMs` while there is something
   * for it. Both may be `Infinity`.
   */
  constructor(source: Source, heartbeatMs: number, stallTimeoutMs: number, limits?: DurationLimits) {
    this.#limits = limits
    this.#source = source
    this.#heartbeatMs = heartbeatMs
    this.#stallTimeoutMs = stallTimeoutMs
  }

  /** The source is not asked any more. Also true once the stream is closed. */
  get isFinishing(): boolean {
    return this.#endReason !== undefined
  }

  /** Writes the opening. The rest follows when the sink is ready. */
  start(sink: Sink): void {
    this.#sink = sink
    // The bus may have closed before there was a sink to end.
    if (this.#endReason) {
      sink.abort()
      sink.onClosed(this.#endReason)
      return
    }
    this.#limitDuration(this.#limits?.maxDurationMs)
    const opening = this.#source.opening()
    if (opening.length > 0) this.#send(opening)
    // Nothing was written, but a sink that never asks for the first chunk is stuck all the same.
    else this.#expectProgress()
    // Writing may have found that the client has gone.
    if (this.#isClosed) return
    this.#source.onOpened?.()
    this.#run()
  }

  /** The source has something, or its end. */
  wake(): void {
    this.#isWaiting = this.#isWoken = false
    this.#run()
  }

  /** Like `wake`, in a microtask, since a `publish` must not wait for formats and sockets. `room` stands for the bus of the event. */
  wakeSoon(room?: object): void {
    this.#room = room ?? this.#room
    if (this.#isWoken) return
    this.#isWoken = true
    if (woken.push(this) === 1) runSoon(wakeAll)
  }

  /** Like `wake`, just before the next write. Only while it is in line. */
  wakeAtTurn(): void {
    this.#isWaiting = false
  }

  onTurn(): void {
    this.#isWaiting = false
    this.#run()
    this.isInLine = false
    if (!this.#isReady) return
    this.#flush()
    this.#run()
  }

  /** The sink takes more. */
  onReady(): void {
    this.#isReady = true
    this.#source.onAccepted?.()
    if (this.#held && this.#mayWrite()) this.#flush()
    this.#run()
  }

  /** The sink may never learn that its client has gone. Only a client that returns after a handover is known to be there. */
  onUnobserved(): void {
    this.#limitDuration(this.#limits?.unobservedDurationMs)
  }

  /** Everything was delivered, or the client has gone. */
  onClosed(reason: EndReason = 'disconnected'): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#endReason ??= reason
    this.#held = undefined
    this.#cancelTimer?.()
    this.#cancelDuration?.()
    this.#sink?.onClosed(this.#endReason)
    this.#source.onClosed(this.#endReason)
  }

  /** Ends the stream after what was written, and after `last`. */
  finish(reason: EndReason, last?: Uint8Array): void {
    if (this.isInLine) this.#run()
    if (this.#endReason) return
    if (last?.length) this.#send(last)
    this.#flush()
    this.#endReason ??= reason
    if (!this.#isClosed) this.#source.onFinishing()
    // Writing, or the source, may have cut it off.
    if (this.#isClosed) return
    this.#expectProgress()
    this.#sink?.finish()
  }

  /** Ends the stream at once, also one that is finishing. */
  abort(reason: EndReason): void {
    if (this.#isClosed) return
    this.#endReason ??= reason
    this.#sink?.abort()
    this.onClosed()
  }

  /** From now on, a client that takes nothing for `stallTimeoutMs` is cut off. */
  limitStall(stallTimeoutMs: number): void {
    this.#stallTimeoutMs = stallTimeoutMs
    this.#takenBytes = this.bytes - this.#heldBytes - (this.#sink?.unsentBytes() ?? 0)
    this.#expectProgress()
  }

  #limitDuration(ms = Infinity): void {
    if (ms === Infinity || this.#isClosed) return
    const onHandover = () => {
      if (this.isInLine) this.#run()
      this.#isHandoverDue = true
      this.wake()
    }
    this.#cancelDuration ??= limitDuration(ms, onHandover, () => this.abort('disconnected'))
  }

  #run(): void {
    // A filter or format may publish, and so lead here again.
    if (this.#isRunning) return
    this.#isRunning = true
    while ((this.#isReady || this.#isReadingAhead) && !this.#isWaiting && !this.#endReason) {
      const chunk = this.#next()
      // Filters and formats are user code, and may have ended the stream.
      if (this.#endReason) break
      if (chunk === undefined) this.#isWaiting = true
      else if (typeof chunk === 'string') this.finish(chunk)
      else this.#send(chunk)
    }
    this.#isRunning = false
  }

  #next(): ReturnType<Source['next']> {
    try {
      if (!this.#isHandoverDue) return this.#source.next()
      this.finish('disconnected', this.#source.handover?.())
      return undefined
    } catch (error) {
      // The client comes back with the cursor of what was written.
      printUnhandled('a stream failed', error)
      return 'error'
    }
  }

  /** Writes a chunk, or holds it. Holding more than `CHUNK_BYTES` would cost memory and save few system calls. */
  #send(chunk: Chunk): void {
    this.bytes += chunk.length
    if (this.#heldBytes + chunk.length > CHUNK_BYTES) {
      const wasPostponed = this.#isReady && this.#held !== undefined
      this.#flush()
      this.#write(chunk)
      this.#isReadingAhead = wasPostponed
    } else if (this.#held || (this.#isReady ? !this.#mayWrite() : this.#isReadingAhead)) this.#hold(chunk)
    else this.#write(chunk)
  }

  /** If not, `onTurn` follows. */
  #mayWrite(): boolean {
    this.isInLine ||= this.#room !== undefined && !eventLoop.mayWrite(this, this.#room)
    return !this.isInLine
  }

  #hold(chunk: Chunk): void {
    this.#held ??= []
    this.#heldBytes += chunk.length
    if ('parts' in chunk) this.#held.push(...chunk.parts)
    else this.#held.push(chunk)
  }

  #flush(): void {
    const parts = this.#held
    const length = this.#heldBytes
    if (!parts) return
    this.#held = undefined
    this.#heldBytes = 0
    this.#write(parts.length === 1 ? (parts[0] as Uint8Array) : { parts, length })
    this.#isReadingAhead = true
  }

  #write(chunk: Chunk): void {
    if (this.#isClosed) return
    this.#lastWriteAt = now()
    if (this.#isIdle) this.#expectProgress()
    // Writing may run code that wakes this. The next chunk must come after this one.
    this.#isReady = this.#isReadingAhead = false
    try {
      const result = (this.#sink as Sink).write(chunk)
      if (result === 'ready') this.#isReady = true
      if (result !== 'blocked') this.#source.onAccepted?.()
    } catch {
      this.abort('error')
    }
  }

  /** There is something for the client to take. */
  #expectProgress(): void {
    this.#isIdle = false
    this.#lastTakenAt = now()
    this.#setTimer()
  }

  /** The stream has one timer, for whatever is due next. Not a `Watchdog`: a sink reports no progress, and has to be polled. */
  #setTimer(): void {
    this.#cancelTimer?.()
    if (this.#isClosed) return
    const heartbeatIn = this.#endReason ? Infinity : this.#lastWriteAt + this.#heartbeatMs - now()
    const lookIn = this.#isIdle ? Infinity : this.#stallTimeoutMs / LOOKS_PER_STALL
    this.#cancelTimer = after(Math.max(0, Math.ceil(Math.min(heartbeatIn, lookIn))), this.#onTimer.bind(this))
  }

  #onTimer(): void {
    const time = now()
    if (this.#isStuck(time)) {
      this.abort('stalled')
      return
    }
    if (!this.#endReason && time - this.#lastWriteAt >= this.#heartbeatMs) {
      this.#lastWriteAt = time
      const heartbeat = this.#isReady && this.#isWaiting ? this.#source.heartbeat() : undefined
      if (heartbeat?.length) {
        this.#send(heartbeat)
        this.#run()
      }
    }
    this.#setTimer()
  }

  #isStuck(time: number): boolean {
    const unsentBytes = (this.#sink as Sink).unsentBytes()
    const takenBytes = this.bytes - this.#heldBytes - unsentBytes
    this.#isIdle = unsentBytes === 0 && this.#isReady && !this.#endReason
    if (this.#isIdle || takenBytes > this.#takenBytes) this.#lastTakenAt = time
    this.#takenBytes = takenBytes
    return time - this.#lastTakenAt >= this.#stallTimeoutMs
  }
}
