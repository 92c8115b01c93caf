/* Only a script can release held events when Redis runs short of memory. So one keeps checking the streams that hold events, even closed ones. */

import { pause } from '../../util/timer.ts'
import { inBackground } from '../log/driver-kit/background.ts'

const ROUND_MS = 1000
const STREAM_MS = 10

type Run = (key: string, args: readonly string[]) => Promise<unknown>

/** The arguments of `release` in stream.lua, by deployment and key. They outlast a deployment, whose last bus may have held events. */
const byIdentity = /* @__PURE__ */ new Map<string, Map<string, readonly string[]>>()

export class HeldStreams {
  readonly #identity: string
  readonly #run: Run
  #isChecking = false
  #isClosed = false

  constructor(identity: string, run: Run) {
    this.#identity = identity
    this.#run = run
    void inBackground(() => this.#check())
  }

  add(key: string, maxEntries: number, database: number): void {
    const streams = byIdentity.get(this.#identity) ?? new Map()
    byIdentity.set(this.#identity, streams.set(key, ['release', `${maxEntries}`, `${database}`]))
    if (!this.#isChecking) void inBackground(() => this.#check())
  }

  close(): void {
    this.#isClosed = true
  }

  async #check(): Promise<void> {
    const streams = byIdentity.get(this.#identity)
    this.#isChecking = true
    while (streams?.size) {
      await pause(ROUND_MS)
      for (const [key, args] of streams) {
        if (this.#isClosed) return
        if (!(await this.#run(key, args).catch(() => true))) streams.delete(key)
        await pause(STREAM_MS)
      }
    }
    this.#isChecking = false
  }
}
