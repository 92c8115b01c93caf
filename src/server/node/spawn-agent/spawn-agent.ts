/* A stdio agent as a pair of message streams. */

import { check, checkName, wrongType } from '../../../util/check.ts'
import { createError, invalidArgument } from '../../../util/errors.ts'
import { onAbort } from '../../../util/on-abort.ts'
import { STOP_PROCESS } from '../../../util/process-stop.ts'
import { type OptionRules, readOptions } from '../../../util/read-options.ts'
import { LineSplitter } from './lines.ts'
import { parseMessage } from './parse-message.ts'
import { type AgentProcess, absentProcess, nameOf, startProcess } from './process.ts'

/** The options of `spawnAgent`. */
export interface SpawnAgentOptions {
  /**
   * Stops the agent and ends `readable` without an error.
   *
   * If it is already aborted, no process is started.
   */
  signal?: AbortSignal | undefined
  /** The agent's whole environment. Default: `process.env`, including any secrets of your server. */
  env?: Readonly<Record<string, string | undefined>> | undefined
  /** The agent's working directory. Default: that of this process. */
  cwd?: string | undefined
  /**
   * Maximum bytes of a line on stdout, up to 256 MiB. A longer one stops the agent with `too_large`. Default: 32 MiB.
   *
   * `readable` fails with that code.
   */
  maxLineBytes?: number | undefined
}

/** The JSON-RPC messages of an agent process. Return it from `connectAgent`, or use it as a `Stream` of `@agentclientprotocol/sdk`. */
export interface AgentStream {
  /** The messages on the agent's stdout, read no faster than you consume them. Canceling it stops the agent. */
  // biome-ignore lint/suspicious/noExplicitAny: users have message types of their own.
  readonly readable: ReadableStream<any>
  /** Takes messages for the agent's stdin. A write waits while the pipe is full. Closing it closes stdin. */
  // biome-ignore lint/suspicious/noExplicitAny: as above.
  readonly writable: WritableStream<any>
}

const RULES = {
  signal: { type: 'AbortSignal' },
  env: { type: 'object' },
  cwd: { type: 'string' },
  // A line must fit into a string.
  maxLineBytes: { type: 'number', default: 33_554_432, max: 268_435_456 },
} as const satisfies OptionRules<SpawnAgentOptions>

/**
 * Starts an ACP agent that speaks JSON-RPC over stdio, and returns the stream that `connectAgent` needs. No shell
 * interprets `args`. Lines on stdout that are not JSON-RPC messages are skipped, and stderr is inherited. A message may follow
 * terminal codes, but if other text shares its line, the whole line is skipped with a warning.
 *
 * Aborting `signal` stops the agent's whole process group: stdin is closed, SIGTERM follows within 250 ms, and SIGKILL
 * five seconds later. If this process exits first, the group gets SIGKILL at once.
 *
 * Throws a `TypeError` or `RangeError` for an invalid argument. Any other failure makes `readable` fail after the
 * agent's last message, with the code `spawn_failed`, `agent_exited` or `too_large`.
 *
 * @example
 * ```ts
 * import { createAcpBridge } from 'resumable-bus/acp'
 * import { spawnAgent } from 'resumable-bus/node'
 *
 * const bridge = createAcpBridge({
 *   connectAgent: ({ signal }) => spawnAgent('my-agent', ['--acp'], { signal }),
 *   onDiagnostic: console.warn,
 * })
 * ```
 */
export function spawnAgent(
  command: string,
  args: readonly string[] = [],
  options: SpawnAgentOptions = {},
): AgentStream {
  const { signal, env, cwd, maxLineBytes } = readOptions(options, RULES)
  checkCommandLine(command, args)
  const name = nameOf(command)
  const agent = signal?.aborted
    ? absentProcess(createError('aborted', `${name} was not started, because signal was aborted`))
    : startProcess({ command, args, env, cwd })
  // Skipping a long line could leave a request without a response.
  const lines = new LineSplitter(maxLineBytes, () =>
    createError('too_large', `${name} wrote a line of more than ${maxLineBytes} bytes (maxLineBytes)`),
  )
  const readable = toReadable(readMessages(agent, lines, name), agent, signal)
  return {
    readable: Object.defineProperty(readable, STOP_PROCESS, { value: () => agent.stop() }),
    writable: new WritableStream({
      write: (message) => agent.write(`${JSON.stringify(message)}\n`),
      close: () => agent.closeStdin(),
      abort: () => agent.closeStdin(),
    }),
  }
}

function checkCommandLine(command: string, args: readonly string[]): void {
  checkWord('command', checkName('command', command))
  if (!Array.isArray(args)) throw wrongType('args', 'an array of strings', args)
  for (const [index, arg] of args.entries()) checkWord(`args[${index}]`, arg)
}

function checkWord(name: string, word: string): void {
  if (check(name, word, 'string').includes('\0'))
    throw invalidArgument(`${name} must not contain a null byte`)
}

async function* readMessages(agent: AgentProcess, lines: LineSplitter, name: string): AsyncGenerator<object> {
  for (let chunk = await agent.read(); chunk; chunk = await agent.read()) {
    for (const line of lines.split(chunk)) {
      const message = parseMessage(line, name)
      if (message) yield message
    }
  }
  const last = parseMessage(lines.flush(), name)
  if (last) yield last
  const failure = await agent.failure()
  if (failure) throw failure
}

/** However the stream ends, the agent is stopped. */
function toReadable(
  messages: AsyncIterator<object>,
  agent: AgentProcess,
  signal: AbortSignal | undefined,
): ReadableStream<object> {
  let isOpen = true
  let stopListening = () => {}
  const end = (settle?: () => void) => {
    if (!isOpen) return
    isOpen = false
    stopListening()
    void agent.stop()
    settle?.()
  }
  return new ReadableStream(
    {
      start(controller) {
        stopListening = onAbort(signal, () => end(() => controller.close()))
      },
      async pull(controller) {
        try {
          const { done, value } = await messages.next()
          if (done) end(() => controller.close())
          else if (isOpen) controller.enqueue(value)
        } catch (error) {
          end(() => controller.error(error))
        }
      },
      cancel: () => end(),
    },
    // An error discards a stream's queue, which would lose the agent's last messages.
    { highWaterMark: 0 },
  )
}
