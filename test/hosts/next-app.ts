/** Builds and runs examples/next, with a model that writes only as far as the test allows. */

import { cp, mkdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { type Project, ROOT } from '../package/support/project.ts'
import { createGate } from '../support/gate.ts'
import { chaosProxy } from '../support/network/chaos-proxy.ts'
import { execute, serve, temporaryFolder } from './support.ts'

export const NEXT_START = ['node_modules/next/dist/bin/next', 'start', '-H', '127.0.0.1']

/** Next.js exits with 128 + 15 after a graceful shutdown. */
export const AFTER_SIGTERM = 143

/** Replaces the example's timer, so that no test depends on timing. */
export const GATED_PACE = `export const pace = (signal?: AbortSignal) => fetch(String(process.env.GATE_URL), { method: 'POST', signal })`

/** Builds a copy of the example against the tarball, with `files` added and the `omitted` folders left out. Returns its folder. */
export async function buildApp(
  { directory, tarball }: Project,
  files: Record<string, string>,
  omitted: string[] = [],
): Promise<string> {
  const app = join(directory, 'app')
  const skipped = ['node_modules', '.next', ...omitted]
  await cp(join(ROOT, 'examples/next'), app, {
    recursive: true,
    filter: (path) => !skipped.includes(basename(path)),
  })
  for (const [path, text] of Object.entries(files)) {
    await mkdir(dirname(join(app, path)), { recursive: true })
    await writeFile(join(app, path), text)
  }
  await execute(app, 'npm', 'install', '--prefer-offline', `resumable-bus@file:${tarball}`)
  await execute(app, 'npm', 'run', 'build')
  return app
}

/** Runs `next start` with an empty database, behind a proxy whose address survives a restart. */
export async function startApp(app: string) {
  const gate = await createGate()
  const env = { GATE_URL: gate.url, DATABASE_FILE: join(await temporaryFolder(), 'app.db') }
  const start = () => serve(app, NEXT_START, env)
  const server = await start()
  const proxy = await chaosProxy(server.port)
  return {
    server,
    proxy,
    allowWords: gate.allow,
    async restart() {
      proxy.target = (await start()).port
    },
  }
}
