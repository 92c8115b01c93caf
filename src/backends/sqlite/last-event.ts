/*
 * A small file beside that of the events, which names the last one.
 *
 * SQLite opens a file that lacks its end without an error: where `-wal` was lost or damaged, or an older copy was put back. The
 * next events would get ids that clients have seen already, on other events. A last event that is not there gives it away.
 */

import { closeSync, fsyncSync, openSync, readSync, writeSync } from 'node:fs'
import { after } from '../../util/timer.ts'

/**
 * A write for each event would take a fifth of the time that storing it takes. So where a file lacks nothing but the events of the
 * last milliseconds before its process was killed, nobody notices.
 */
const WRITE_EVERY_MS = 10

export class LastEvent {
  readonly #file: number
  /** The number of its log, and its id; 0 where there is none. */
  readonly #place = new Float64Array(2)
  /** The file is new, or was never written to. */
  readonly isNew: boolean
  /** Undefined where the file has what was noted. */
  #cancelWrite: (() => void) | undefined

  /** Throws what `node:fs` throws. */
  constructor(path: string) {
    this.#file = open(path)
    this.isNew = readSync(this.#file, this.#place, 0, this.#place.byteLength, 0) < this.#place.byteLength
  }

  get log(): number {
    return this.#place[0] as number
  }

  get id(): number {
    return this.#place[1] as number
  }

  note(log: number, id: number): void {
    this.#place[0] = log
    this.#place[1] = id
    this.#cancelWrite ??= after(WRITE_EVERY_MS, () => this.write())
  }

  /** Writes what was noted. Never throws: an older note shows most losses, too. */
  write(): void {
    if (!this.#cancelWrite) return
    this.#cancelWrite()
    this.#cancelWrite = undefined
    try {
      writeSync(this.#file, this.#place, 0, this.#place.byteLength, 0)
    } catch {
      // Tried again with the next event.
    }
  }

  /** There is no event to look for. Throws what `node:fs` throws. */
  clear(): void {
    this.#cancelWrite?.()
    this.#cancelWrite = undefined
    this.#place.fill(0)
    writeSync(this.#file, this.#place, 0, this.#place.byteLength, 0)
    fsyncSync(this.#file)
  }

  close(): void {
    this.write()
    closeSync(this.#file)
  }
}

function open(path: string): number {
  try {
    return openSync(path, 'r+')
  } catch (error) {
    if ((error as { code?: string }).code !== 'ENOENT') throw error
    return openSync(path, 'w+')
  }
}
