/** Commands and servers of a user's project. */

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { describe, onTestFinished } from 'vitest'
import { ROOT } from '../package/support/project.ts'
import { type Fence, fencesOf } from '../package/support/readme.ts'
import { SKIPPED } from '../runtimes/installed.ts'
import { assertNoNotice } from '../support/notices.ts'

/** The time limit for an install and a build, in milliseconds. */
export const BUILD_MS = 600_000

export function describeHost(title: string, tests: () => void): void {
  describe.skipIf(SKIPPED)(SKIPPED ? `${title} (${SKIPPED})` : title, tests)
}

/** The environment of a user's shell: registry settings stay, and what `npm run` and Vitest have added goes. */
export function userEnvironment(): NodeJS.ProcessEnv {
  const added =
    /^(npm_(?!config_)|npm_config_(local_prefix|user_agent)$|INIT_CWD$|NODE_ENV$|NODE_PATH$|VITEST)/
  const path = (process.env.PATH ?? '').split(delimiter).filter((folder) => !folder.endsWith('.bin'))
  return {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !added.test(name))),
    PATH: [dirname(process.execPath), ...path].join(delimiter),
    // npm, compilers and frameworks start many times in a run.
    NODE_COMPILE_CACHE: join(ROOT, 'node_modules/.cache/node'),
    npm_config_prefer_offline: 'true',
    NEXT_TELEMETRY_DISABLED: '1',
    NUXT_TELEMETRY_DISABLED: '1',
    NO_UPDATE_NOTIFIER: '1',
    YARN_DISABLE_SELF_UPDATE_CHECK: 'true',
    NO_COLOR: '1',
  }
}

/** Resolves with the command's output, or rejects with it. */
export async function execute(cwd: string, command: string, ...args: string[]): Promise<string> {
  const options = { cwd, env: userEnvironment(), timeout: BUILD_MS }
  const { stdout } = await promisify(execFile)(command, args, options).catch((error) => {
    throw new Error(`${error.message}\n${error.stdout}`)
  })
  return stdout
}

export async function temporaryFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'resumable-bus-host-'))
  onTestFinished(() => rm(folder, { recursive: true, force: true }), BUILD_MS)
  return folder
}

export async function fencesIn(page: string): Promise<Fence[]> {
  return fencesOf(page, await readFile(join(ROOT, page), 'utf8'))
}

/** The fences of a page that are marked as files, by their paths. */
export async function filesIn(page: string): Promise<Record<string, string>> {
  const files = (await fencesIn(page)).flatMap(({ directive, text }) =>
    directive.kind === 'file' ? [[directive.file, text]] : [],
  )
  return Object.fromEntries(files)
}

/** Runs a server on a free loopback port until the test ends. `exited` resolves with its exit code or signal. */
export async function serve(cwd: string, args: string[], env: NodeJS.ProcessEnv = {}) {
  const anyPort = join(ROOT, 'test/package/programs/any-port.mjs')
  const child = spawn(process.execPath, ['--import', anyPort, ...args], {
    cwd,
    env: { ...userEnvironment(), ...env },
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream?.on('data', (text) => {
      output += text
    })
  const exited = once(child, 'close').then(([code, signal]) => (code ?? signal) as number | string)
  onTestFinished(async () => {
    child.kill('SIGKILL')
    await exited
    assertNoNotice(output)
  })
  const port = await new Promise<number>((resolve, reject) => {
    child.once('message', resolve)
    void exited.then((how) => reject(new Error(`the server exited with ${how}:\n${output}`)))
  })
  return {
    port,
    url: `http://127.0.0.1:${port}`,
    exited,
    output: () => output,
    terminate: (signal: NodeJS.Signals = 'SIGTERM') => child.kill(signal),
  }
}
