/** Starts agents as child processes, and sees to it that each ends with its connection, or at the latest with this process. */
import { spawn } from 'node:child_process'
import { Readable, Writable } from 'node:stream'
import { ndJsonStream } from '@agentclientprotocol/sdk'

/** How long an agent may take to end after SIGTERM. Then it is killed. */
const END_WITHIN_MS = 2000
/** Characters of the last line of standard error that are shown. */
const MAX_LINE_LENGTH = 300
const isWindows = process.platform === 'win32'

/** @param {readonly string[]} commandLine The program and its arguments. There is no shell, so they arrive unchanged. */
export function createAgents(commandLine) {
  const [command, ...args] = commandLine
  /** The promise of its end, for each process. */
  const running = new Map()

  /** Signals the agent and its child processes. They are a process group. */
  const signalGroup = (child, signal) => {
    try {
      if (isWindows) child.kill(signal)
      else process.kill(-child.pid, signal)
    } catch {
      // They have ended already.
    }
  }

  const end = (child) => {
    const ended = running.get(child)
    if (ended === undefined) return
    child.stdin.end()
    signalGroup(child, 'SIGTERM')
    const kill = setTimeout(() => signalGroup(child, 'SIGKILL'), END_WITHIN_MS)
    ended.then(() => clearTimeout(kill))
  }

  // Also after a second Ctrl-C, or an error of this process.
  process.on('exit', () => {
    for (const child of running.keys()) signalGroup(child, 'SIGKILL')
  })

  return {
    /**
     * Starts an agent, and resolves with its message streams once it runs.
     *
     * @param {AbortSignal} signal Ends the agent.
     * @param {(fault?: string) => void} onEnd Called once when the agent has ended, with one line that says why if nobody had
     * asked it to.
     */
    async start(signal, onEnd) {
      const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'pipe'], detached: !isWindows })
      // Writing to a process that has ended fails, and so does starting one that does not exist.
      child.stdin.on('error', () => {})
      try {
        await new Promise((resolve, reject) => {
          child.once('spawn', resolve)
          child.once('error', reject)
        })
      } catch (error) {
        onEnd(`The agent could not be started: ${reasonOf(error, command)}`)
        throw error
      }

      /** The output ended before anybody had asked the agent to end. */
      let hasEndedByItself = false
      child.stdout.once('end', () => {
        hasEndedByItself = !signal.aborted
      })
      let lastLine = ''
      child.stderr.on('data', (bytes) => {
        process.stderr.write(bytes)
        const lines = (lastLine + bytes).trimEnd().split('\n')
        lastLine = lines.at(-1).slice(-MAX_LINE_LENGTH)
      })
      const ended = new Promise((resolve) => {
        child.once('exit', (code, killer) => {
          // Child processes that it has left behind.
          signalGroup(child, 'SIGKILL')
          running.delete(child)
          resolve()
          // Until then, the rest of its standard error may still come.
          child.once('close', () => {
            if (!hasEndedByItself) return onEnd()
            const how = killer ? `was terminated by ${killer}` : `exited with code ${code}`
            onEnd(`The agent ${how}${lastLine ? `: ${lastLine.trim()}` : '.'}`)
          })
        })
      })
      running.set(child, ended)
      if (signal.aborted) end(child)
      else signal.addEventListener('abort', () => end(child))
      return ndJsonStream(Writable.toWeb(child.stdin), Readable.toWeb(child.stdout))
    },

    /** Resolves when no agent runs any more. Ends none: their signals do. */
    async allEnded() {
      while (running.size > 0) await Promise.all(running.values())
    },
  }
}

function reasonOf({ code, message }, command) {
  if (code === 'ENOENT') return `command not found: "${command}"`
  if (code === 'EACCES') return `"${command}" is not executable`
  return message
}
