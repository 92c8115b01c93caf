/* Agents as Node.js scripts, and ways to observe them. */

import { existsSync, mkdtempSync, readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { type SpawnAgentOptions, spawnAgent } from '../../../../src/server/node/index.ts'
import { nodeArgs } from './scripts.ts'

export const notification = (params: unknown) => ({ jsonrpc: '2.0', method: 'test', params })

export function start(script: string, options?: SpawnAgentOptions, args: string[] = []) {
  const { readable, writable } = spawnAgent(process.execPath, [...nodeArgs(script), '--', ...args], options)
  const reader = readable.getReader()
  onTestFinished(() => reader.cancel().catch(() => {}))
  return {
    reader,
    writer: writable.getWriter(),
    /** The `params` of the next message. */
    next: async () => (await reader.read()).value.params,
  }
}

/** The remaining messages, and the error that follows them. */
export async function readAll(reader: ReadableStreamDefaultReader) {
  const messages: unknown[] = []
  try {
    for (let read = await reader.read(); !read.done; read = await reader.read()) messages.push(read.value)
    return { messages, error: undefined }
  } catch (error) {
    return { messages, error }
  }
}

/** A zombie does not count: in a container, nobody may reap an orphan. */
export function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return !existsSync('/proc/self') || !readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z ')
  } catch {
    return false
  }
}

export function killAfterTest(pid: number): number {
  onTestFinished(() => {
    if (isRunning(pid)) process.kill(pid, 'SIGKILL')
  })
  return pid
}

export function temporaryPath(): string {
  const folder = mkdtempSync(join(tmpdir(), 'spawn-agent-'))
  // Windows locks the working directory of a process until it has exited.
  onTestFinished(() => rm(folder, { recursive: true, maxRetries: 10 }))
  return join(folder, 'file')
}
