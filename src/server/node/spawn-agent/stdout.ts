/* Reads a child's stdout on demand, and decides when it has ended. */

import type { Buffer } from 'node:buffer'
import type { Readable } from 'node:stream'
import { after } from '../../../util/timer.ts'

/** How long a read waits after the child has exited. A process that inherited the pipe may keep it open forever. */
const DRAIN_MS = 100

export class StdoutReader {
  readonly #stdout: Readable
  #hasExited = false
  #isDiscarding = false
  #wake = () => {}
  readonly #onChange = () => this.#wake()

  constructor(stdout: Readable, exited: Promise<unknown>) {
    this.#stdout = stdout
    // Without a `readable` listener, Node discards the unread output of a child that exits.
    stdout.on('readable', this.#onChange).on('close', this.#onChange).on('error', this.#onChange)
    void exited.then(() => {
      this.#hasExited = true
      this.#wake()
    })
  }

  /** Resolves with the next chunk, or with `undefined` at the end. One call at a time. */
  async read(): Promise<Buffer | undefined> {
    while (!this.#isDiscarding && !this.#stdout.destroyed) {
      const chunk = this.#stdout.read()
      if (chunk !== null) return chunk
      if (!(await this.#waitForChange())) break
    }
    return undefined
  }

  /** Ends reading, but leaves the pipe open, so that a child that writes while it shuts down gets no EPIPE. */
  discard(): void {
    this.#isDiscarding = true
    this.#wake()
    this.#stdout.off('readable', this.#onChange).on('data', () => {})
  }

  /** Resolves with false if the pipe stays empty after the exit. */
  #waitForChange(): Promise<boolean> {
    return new Promise((resolve) => {
      // After a blocked event loop, timers run before pending I/O. An immediate runs after it.
      const cancel = after(this.#hasExited ? DRAIN_MS : Infinity, () => setImmediate(resolve, false))
      this.#wake = () => {
        cancel()
        resolve(true)
      }
    })
  }
}
