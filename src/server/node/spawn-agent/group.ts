/* Ends a child together with its descendants: its process group, or on Windows its process tree. */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { now, settlesWithin, sleep } from '../../../util/timer.ts'
import { process } from '../own-process.ts'
import { onProcessExit } from './exit.ts'
import { taskkillCommand } from './windows.ts'

const KILL_AFTER_MS = 5000
/** Only the leader's exit is an event. Once the group is empty its ID can be reused, so that must be noticed soon. */
const POLL_MS = 20

export class ProcessGroup {
  readonly #leader: ChildProcess
  readonly #id: number
  readonly #leaderExited: Promise<unknown>
  readonly #removeExitCallback: () => void
  #terminated: Promise<void> | undefined

  /** `leader` is running, and was spawned with `detached`, except on Windows. */
  constructor(leader: ChildProcess, leaderExited: Promise<unknown>) {
    this.#leader = leader
    this.#id = leader.pid as number
    this.#leaderExited = leaderExited
    this.#removeExitCallback = onProcessExit(() => {
      if (process.platform === 'win32') this.#taskkill(spawnSync)
      else this.#signal('SIGKILL')
    })
  }

  /** Resolves when the group is empty or has been killed. It is never signaled after that. */
  terminate(): Promise<void> {
    this.#terminated ??= this.#terminate().then(this.#removeExitCallback)
    return this.#terminated
  }

  async #terminate(): Promise<void> {
    const deadline = now() + KILL_AFTER_MS
    if (process.platform === 'win32') {
      this.#taskkill(spawn)?.on('error', () => {})
      if (!(await settlesWithin(KILL_AFTER_MS, this.#leaderExited))) this.#leader.kill()
      return
    }
    if (!this.#signal('SIGTERM')) return
    await settlesWithin(KILL_AFTER_MS, this.#leaderExited)
    while (this.#signal(0)) {
      if (now() >= deadline) return void this.#signal('SIGKILL')
      await sleep(POLL_MS)
    }
  }

  /** False if the group has no process that this one may signal. */
  #signal(signal: NodeJS.Signals | 0): boolean {
    try {
      process.kill(-this.#id, signal)
      return true
    } catch {
      return false
    }
  }

  #taskkill<Result>(run: (file: string, args: string[], options: object) => Result): Result | undefined {
    // The ID of a process that has exited may already belong to another.
    if (this.#leader.exitCode !== null || this.#leader.signalCode !== null) return undefined
    const { file, args } = taskkillCommand(this.#id, process.env)
    try {
      return run(file, args, { stdio: 'ignore', windowsHide: true })
    } catch {
      this.#leader.kill()
      return undefined
    }
  }
}
