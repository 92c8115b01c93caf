/** Runs a host in a process of its own, and connects tests to it through a proxy that can disconnect them. */

import { type ChildProcess, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest'
import type { Project } from '../../package/support/project.ts'
import { runtime } from '../../runtimes/installed.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'
import { freePort } from '../../support/network/free-port.ts'
import { untilAsync } from '../../support/until.ts'

const IMPORTS = "import { handler, hostname, NODE_ROUTES, nodeHandler, path, port } from './routes.mjs'"

const DENO_FLAGS = [
  ...['run', '--node-modules-dir=manual', '--no-remote', '--no-lock', '--quiet', '--no-prompt'],
  ...['--allow-net=127.0.0.1', '--allow-read', '--allow-env'],
]

/** What Deno says to every server that listens to a request's signal, as any stream must. */
const DENO_NOTICE = /^Deno\.serve: request\.signal aborts on successful responses .*\n/m

/** What the server knows of one test. */
interface State {
  readonly subscribers: number
  /** The request body of each call of the `resumable` handler. */
  readonly bodies: string[]
  /** The signal of that handler or of the agent has aborted. */
  readonly isAborted: boolean
}

/** Starts the host for the tests of a suite, which fails if the host prints an error. Returns the function that begins a test. */
export function useHost(project: () => Project, runtimeName: string, program: string) {
  let port: number
  let child: ChildProcess
  let closed: Promise<unknown>
  let errors = ''

  async function control(id: string, action = ''): Promise<State> {
    const response = await fetch(`http://127.0.0.1:${port}/api/control?id=${id}&action=${action}`)
    return (await response.json()) as State
  }

  beforeAll(async () => {
    port = await freePort()
    const file = `host-${port}.mjs`
    await writeFile(join(project().directory, file), `${IMPORTS}\n${program}`)
    child = spawn(runtime(runtimeName), [...(runtimeName === 'deno' ? DENO_FLAGS : []), file], {
      cwd: project().directory,
      env: { PORT: `${port}`, HOME: project().directory, NO_COLOR: '1' },
      stdio: ['ignore', 'ignore', 'pipe'],
    })
    closed = once(child, 'close')
    child.stderr?.on('data', (text) => {
      errors += text
    })
    const isUp = () => control('start').then(Boolean, () => child.exitCode !== null)
    await untilAsync(isUp, 'the host to start', 60_000)
    expect(child.exitCode, errors).toBe(null)
  })

  afterAll(async () => {
    child.kill('SIGKILL')
    await closed
    expect(errors.replace(DENO_NOTICE, '')).toBe('')
  })

  return async () => {
    const id = randomUUID()
    const proxy = await chaosProxy(port)
    const leaving = new AbortController()
    onTestFinished(() => leaving.abort())
    return {
      urlOf: (route: string) => `http://127.0.0.1:${proxy.port}/api/${route}?id=${id}`,
      headers: { 'x-user': id },
      signal: leaving.signal,
      leave: () => leaving.abort(),
      disconnect: () => proxy.cut(),
      publish: () => control(id, 'publish'),
      end: () => control(id, 'end'),
      reaches: (state: Partial<State>) =>
        expect.poll(() => control(id), { interval: 20 }).toMatchObject(state),
      /** Waits for less than a heartbeat, which would reveal a disconnect that the host has not reported. */
      unsubscribes: () => expect.poll(() => control(id), { timeout: 7000 }).toMatchObject({ subscribers: 0 }),
    }
  }
}
