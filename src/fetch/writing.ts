/** Writes the answer of a handler into the log of its run, as fast as the slowest reader allows. */

import type { BusEvent } from '../core/event.ts'
import { afterTurn } from '../internal/after-turn.ts'
import { joinBytes } from '../internal/join-bytes.ts'
import { after } from '../internal/timer.ts'
import { toBase64 } from './base64.ts'
import type { Head, Run, RunEnd } from './run.ts'
import type { Runs } from './runs.ts'

/** The longest piece of a body in one event, so that readers begin with the first part, and no store is given huge values. */
const MAX_PIECE = 65_536
/** How many chunks an answer writes until it waits for its next share of the event loop, and how many answers get one in a turn. */
const CHUNKS_PER_SHARE = 100
const SHARES_PER_TURN = 5
/** After so many events, a shared log gets all kept bytes again. A bus keeps 8,000 events by default. */
const REPEAT_EVERY = 3000
/** It gets the head alone after so many bytes, since it may have a limit for those, too. */
const REPEAT_HEAD_EVERY = 4_194_304
/** How often, and after what time, an event is published again that the log has refused. */
const MAX_RETRIES = 60
const RETRY_MS = 1000

/** Settles when the run is over, however it ends. */
export async function writeAnswer(
  runs: Runs,
  run: Run,
  response: Response,
  stopped: AbortController,
): Promise<void> {
  const reader = response.body?.getReader()
  const stopReading = () => void reader?.cancel().catch(() => {})
  const endSource = () => {
    stopped.abort()
    stopReading()
  }
  run.onEnd = endSource
  let how: RunEnd = 'complete'
  try {
    await run.publish('head', headOf(response))
    const outbox = new Outbox(run, stopReading)
    for (let chunks = 1; reader && !run.end; chunks++) {
      if (chunks % CHUNKS_PER_SHARE === 0) await nextShare()
      if (!runs.hasRoom(run, outbox.written)) await runs.room(run, outbox.written)
      const { done, value } = await reader.read()
      if (done) break
      outbox.add(asBytes(value))
      if (outbox.isFull) await outbox.flushing
    }
    await outbox.flushing
  } catch {
    how = 'run_failed'
  }
  run.onEnd = undefined
  if (run.end) return
  if (how !== 'complete') {
    endSource()
    // The log may be away, and takes long to say so.
    run.endWith(how)
  }
  await tellEnd(run, how)
}

/** Answers that wait for a share of the event loop. */
let line: (() => void)[] = []

/**
 * Sources that are always ready would keep the event loop to themselves until their windows are full: a thousand of them held it
 * for seconds. Together they get about two milliseconds in a turn.
 */
function nextShare(): Promise<void> {
  return new Promise((resolve) => {
    if (line.push(resolve) === 1) afterTurn(giveShares)
  })
}

function giveShares(): void {
  const shares = line.slice(0, SHARES_PER_TURN)
  line = line.slice(SHARES_PER_TURN)
  if (line.length > 0) afterTurn(giveShares)
  for (const begin of shares) begin()
}

function headOf({ status, statusText, headers: given, url }: Response): Head {
  const headers = new Headers(given)
  // A response may begin in the middle, and ends with the mark, so the length would be wrong.
  headers.delete('content-length')
  // This is the response of a `fetch`, which has decoded the body.
  if (url) headers.delete('content-encoding')
  return { status, statusText, headers: [...headers] }
}

/** A body must consist of bytes by the standard. But servers for Node send strings as well, so many handlers write them. */
function asBytes(chunk: unknown): Uint8Array<ArrayBuffer> {
  if (typeof chunk === 'string') return new TextEncoder().encode(chunk)
  // Not `instanceof`, which is false for bytes of another realm, as in some test runners.
  if ((chunk as Uint8Array | null)?.BYTES_PER_ELEMENT === 1) return chunk as Uint8Array<ArrayBuffer>
  throw new TypeError('the body of an answer must consist of bytes')
}

/** Ends a run. If the log is away, readers here are told at once, and other processes later. */
export async function tellEnd(run: Run, how: RunEnd): Promise<void> {
  if (!(await tell(run, 'end', { how }))) run.endWith(how)
}

/** Frees the key that was claimed with this token. */
export function release(run: Run, token: string): Promise<boolean> {
  return tell(run, 'released', { token })
}

/**
 * Publishes an event that other requests wait for. Resolves with false if the log refused it. It is then published again every
 * second, until the run fails.
 */
async function tell(
  run: Run,
  type: 'end' | 'released',
  data: object,
  retries = MAX_RETRIES,
): Promise<boolean> {
  try {
    await run.publish(type, data)
    return true
  } catch {
    if (retries > 0) after(RETRY_MS, () => void tell(run, type, data, retries - 1))
    else run.endWith('run_failed')
    return false
  }
}

/**
 * Takes the body to where its readers find it. Readers in this process alone get it from the run, chunk by chunk. A shared log
 * gets events: while one is on its way, further chunks gather, and leave as one.
 */
class Outbox {
  /** Length of the body so far, with what is still on its way. */
  written = 0
  /** Set while an event is being stored. Rejects if the log refused it. Then nothing more is sent. */
  flushing: Promise<void> | undefined
  readonly #run: Run
  /** Called when the log has refused an event. */
  readonly #onRefused: () => void
  #waiting: Uint8Array<ArrayBuffer>[] = []
  /** Length of the part of the body that the readers can get. */
  #sent = 0
  /** The last event of the log when the answer was last repeated, and the length when its head was. */
  #repeatedId = 0
  #repeatedHeadAt = 0

  constructor(run: Run, onRefused: () => void) {
    this.#run = run
    this.#onRefused = onRefused
  }

  get isFull(): boolean {
    return this.written - this.#sent >= MAX_PIECE
  }

  add(chunk: Uint8Array<ArrayBuffer>): void {
    this.written += chunk.length
    if (!this.#run.isShared) {
      this.#run.append(this.#sent, chunk)
      this.#sent = this.written
      return
    }
    for (let at = 0; at < chunk.length; at += MAX_PIECE) {
      this.#waiting.push(chunk.subarray(at, at + MAX_PIECE))
    }
    if (this.flushing || this.#waiting.length === 0) return
    this.flushing = this.#flush()
    this.flushing.catch(this.#onRefused)
  }

  async #flush(): Promise<void> {
    while (this.#waiting.length > 0) {
      const piece = this.#takePiece()
      const { id } = await this.#run.publish('bytes', { at: this.#sent, bytes: toBase64(piece) })
      this.#sent += piece.length
      if (id - this.#repeatedId >= REPEAT_EVERY) await this.#repeat()
      else if (this.#sent - this.#repeatedHeadAt >= REPEAT_HEAD_EVERY) await this.#repeatHead()
    }
    this.flushing = undefined
  }

  async #repeatHead(): Promise<BusEvent> {
    const { claim, head } = this.#run
    this.#repeatedHeadAt = this.#sent
    return this.#run.publish('repeat', { claim, head })
  }

  async #repeat(): Promise<void> {
    const run = this.#run
    // The last event may be stored, but not yet read back. Without its bytes, the repeated answer would have a gap.
    await run.until(() => run.end || run.written >= this.#sent)
    let last = await this.#repeatHead()
    let at = run.recent.start
    for (let piece = run.recent.from(at); piece && !run.end; piece = run.recent.from(at)) {
      last = await run.publish('bytes', { at, bytes: toBase64(piece) })
      // The oldest bytes may have been dropped meanwhile, to make room for other runs.
      at = Math.max(at + piece.length, run.recent.start)
    }
    this.#repeatedId = last.id
  }

  #takePiece(): Uint8Array {
    let count = 0
    let size = 0
    for (const { length } of this.#waiting) {
      if (count > 0 && size + length > MAX_PIECE) break
      size += length
      count++
    }
    return joinBytes(this.#waiting.splice(0, count), size)
  }
}
