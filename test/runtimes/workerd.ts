/** The built package in workerd, bundled as the deployment tools for it do. */

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { build } from 'esbuild'
import type { Project } from '../package/support/project.ts'
import { runtime } from './installed.ts'

export interface Worker {
  readonly origin: string
  stop(): Promise<void>
}

export async function startWorker(project: Project, { hasNodeApis = false } = {}): Promise<Worker> {
  await build({
    entryPoints: [join(project.directory, hasNodeApis ? 'context-worker.mjs' : 'worker.mjs')],
    outfile: join(project.directory, 'worker.bundle.js'),
    bundle: true,
    external: hasNodeApis ? ['node:*'] : [],
    format: 'esm',
    target: 'es2022',
    conditions: ['workerd', 'worker', 'browser'],
  })
  const config = await readFile(join(project.directory, 'worker.capnp'), 'utf8')
  // From this date on, Node's APIs are there by default.
  const dated = hasNodeApis ? config.replace('2024-10-14', '2026-10-01') : config
  await writeFile(join(project.directory, 'dated.capnp'), dated)
  const args = ['serve', 'dated.capnp', '--socket-addr=http=127.0.0.1:0', '--control-fd=3']
  const child = spawn(runtime('workerd'), args, {
    cwd: project.directory,
    stdio: ['ignore', 'inherit', 'inherit', 'pipe'],
  })
  const exited = once(child, 'exit')
  try {
    return {
      origin: `http://127.0.0.1:${await portOf(child)}`,
      async stop() {
        child.kill()
        await exited
      },
    }
  } catch (error) {
    child.kill()
    throw error
  }
}

async function portOf(child: ChildProcess): Promise<number> {
  for await (const line of createInterface({ input: child.stdio[3] as Readable })) {
    const message = JSON.parse(line) as { event: string; socket?: string; port?: number }
    if (message.event === 'listen' && message.port !== undefined) return message.port
  }
  throw new Error('workerd ended before it listened')
}
