/*
 * An agent's child process: its start, its pipes and its end.
 *
 * Errors name the command, but never its arguments or environment, which may hold secrets. Node's own errors list the
 * arguments, so they are not passed on as a `cause`.
 */

import type { Buffer } from 'node:buffer'
import { type ChildProcess, spawn } from 'node:child_process'
import { type Stats, statSync } from 'node:fs'
import { resolve } from 'node:path'
import type { Readable, Writable } from 'node:stream'
import { afterTurn } from '../../../util/after-turn.ts'
import { createError } from '../../../util/errors.ts'
import { settlesWithin } from '../../../util/timer.ts'
import { process } from '../own-process.ts'
import { ProcessGroup } from './group.ts'
import { StdoutReader } from './stdout.ts'
import { type Command, windowsCommand } from './windows.ts'

/** How long an agent has to act on its last messages, such as `session/cancel`, before SIGTERM. */
const TERMINATE_AFTER_MS = 250
/** A process's pipes close before its exit is reported. */
const EXIT_WITHIN_MS = 1000

interface Launch {
  readonly command: string
  readonly args: readonly string[]
  readonly env: Readonly<Record<string, string | undefined>> | undefined
  readonly cwd: string | undefined
}

export interface AgentProcess {
  /** Resolves with the next chunk of stdout, or with `undefined` at its end. */
  read(): Promise<Buffer | undefined>
  /** Resolves when the pipe has taken the text. */
  write(text: string): Promise<void>
  closeStdin(): void
  /** Why stdout has ended: `undefined` if the agent exited with code 0 after `closeStdin`. */
  failure(): Promise<Error | undefined>
  /** Ends the agent and its descendants, and resolves when they have exited or were killed. May be called again. */
  stop(): Promise<void>
}

/** Throws only for an argument that Windows cannot pass. Any other failure is reported by `failure` and `write`. */
export function startProcess(launch: Launch): AgentProcess {
  const { env, cwd } = launch
  const { file, args, isVerbatim = false } = commandFor(launch)
  try {
    const child = spawn(file, args, {
      env,
      cwd,
      stdio: ['pipe', 'pipe', 'inherit'],
      // Starts a process group. On Windows it would open a console instead.
      detached: process.platform !== 'win32',
      windowsHide: true,
      windowsVerbatimArguments: isVerbatim,
    })
    const failed = new Promise((resolve) => child.on('error', resolve))
    if (child.pid !== undefined) return new RunningProcess(launch.command, child)
    return absentProcess(failed.then((error) => spawnError(launch, error)))
  } catch (error) {
    return absentProcess(spawnError(launch, error))
  }
}

/** Stands in for a process that was not started. */
export function absentProcess(reason: Error | Promise<Error>): AgentProcess {
  return {
    read: async () => undefined,
    async write() {
      throw await reason
    },
    closeStdin() {},
    failure: async () => reason,
    async stop() {},
  }
}

class RunningProcess implements AgentProcess {
  readonly #name: string
  readonly #child: ChildProcess
  readonly #stdin: Writable
  readonly #stdout: StdoutReader
  readonly #group: ProcessGroup
  readonly #exited: Promise<unknown>
  #isExitExpected = false
  #pendingWrite: Promise<unknown> | undefined
  #stopped: Promise<void> | undefined

  constructor(command: string, child: ChildProcess) {
    this.#name = nameOf(command)
    this.#child = child
    // The callback of the failed write reports the error.
    this.#stdin = (child.stdin as Writable).on('error', () => {})
    this.#exited = new Promise((resolve) => child.once('exit', resolve))
    this.#stdout = new StdoutReader(child.stdout as Readable, this.#exited)
    this.#group = new ProcessGroup(child, this.#exited)
    // Node closes stdin when a child exits, so nothing that a launcher leaves behind can serve as the agent.
    void this.#exited.then(() => this.#group.terminate())
  }

  read(): Promise<Buffer | undefined> {
    return this.#stdout.read()
  }

  async write(text: string): Promise<void> {
    this.#pendingWrite = new Promise((resolve) => this.#stdin.write(text, resolve))
    const error = await this.#pendingWrite
    this.#pendingWrite = undefined
    if (error) throw await this.#explainClosed('stdin')
  }

  closeStdin(): void {
    this.#isExitExpected ||= this.#stdin.writable
    this.#stdin.end()
  }

  async failure(): Promise<Error | undefined> {
    const error = await this.#explainClosed('stdout')
    return this.#isExitExpected && this.#child.exitCode === 0 ? undefined : error
  }

  stop(): Promise<void> {
    this.#stopped ??= this.#stop()
    return this.#stopped
  }

  async #stop(): Promise<void> {
    this.#stdout.discard()
    this.#endStdinAfterWrites()
    await settlesWithin(TERMINATE_AFTER_MS, this.#exited)
    await this.#group.terminate()
    this.#stdin.destroy()
    this.#child.stdout?.destroy()
  }

  /** The `WritableStream` starts the write of its next message within a turn of the event loop. */
  #endStdinAfterWrites(): void {
    afterTurn(() => {
      if (this.#pendingWrite) void this.#pendingWrite.then(() => this.#endStdinAfterWrites())
      else this.#stdin.end()
    })
  }

  async #explainClosed(pipe: 'stdin' | 'stdout'): Promise<Error> {
    await settlesWithin(EXIT_WITHIN_MS, this.#exited)
    const { exitCode, signalCode } = this.#child
    let what = `closed its ${pipe}`
    if (exitCode !== null) what = `exited with code ${exitCode}`
    else if (signalCode !== null) what = `was terminated by ${signalCode}`
    return createError('agent_exited', `${this.#name} ${what}`, { exitCode, signalCode })
  }
}

export function nameOf(command: string): string {
  return `the agent ${JSON.stringify(command)}`
}

function commandFor({ command, args, env = process.env, cwd = '' }: Launch): Command {
  if (process.platform !== 'win32') return { file: command, args: [...args] }
  const isFile = (path: string) => statsOf(path)?.isFile() === true
  return windowsCommand(command, args, { cwd: resolve(cwd), env, ownEnv: process.env, isFile })
}

function spawnError({ command, cwd }: Launch, error: unknown): Error {
  const { code } = error as { code?: string }
  let why = code ?? 'unknown error'
  // A missing directory has the same code as a missing command.
  if (cwd && !statsOf(cwd)?.isDirectory()) why = `cwd ${JSON.stringify(cwd)} is not a directory`
  else if (code === 'ENOENT') why = 'command not found (ENOENT)'
  else if (code === 'EACCES') why = 'not executable, or permission denied (EACCES)'
  return createError('spawn_failed', `${nameOf(command)} could not be started: ${why}`)
}

function statsOf(path: string): Stats | undefined {
  try {
    return statSync(path)
  } catch {
    return undefined
  }
}
