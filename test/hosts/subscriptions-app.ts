/** The files of docs/integrations/subscriptions.md, compiled and running as two server processes and a client process. */

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'
import { link, type Project, ROOT } from '../package/support/project.ts'
import { execute, fencesIn, userEnvironment } from './support.ts'

export const FRAMEWORKS = ['trpc', 'nest', 'orpc', 'graphql'] as const
export type Framework = (typeof FRAMEWORKS)[number]

const HOST_PACKAGES = ['@nestjs', '@orpc', '@trpc', 'graphql-sse', 'graphql-ws', 'graphql-yoga', 'rxjs']

const COMPILER_OPTIONS = {
  module: 'nodenext',
  target: 'es2022',
  strict: true,
  noUncheckedIndexedAccess: true,
  exactOptionalPropertyTypes: true,
  verbatimModuleSyntax: true,
  skipLibCheck: true,
  experimentalDecorators: true,
  emitDecoratorMetadata: true,
}

/** The clients wait for seconds between attempts. Only bundled code gets this clock, so the timeouts of Node's fetch stay as they are. */
const FAST_TIMERS =
  'const setTimeout = (run, ms = 0, ...args) => globalThis.setTimeout(run, ms / 100, ...args);'

/** Rejects if the page has a type error. */
export async function buildApp(project: Project): Promise<void> {
  const inProject = (path: string) => join(project.directory, path)
  await link(project, '@types/node', '@types/ws', 'eventsource', 'redis', 'ws', 'zod')
  for (const name of HOST_PACKAGES) {
    await symlink(join(import.meta.dirname, 'node_modules', name), inProject(`node_modules/${name}`))
  }
  for (const { directive, language, line, text } of await fencesIn('docs/integrations/subscriptions.md')) {
    if (language === 'sh') continue
    if (directive.kind !== 'file') throw new Error(`the code at line ${line} has no file name`)
    await writeFile(inProject(directive.file), text)
  }
  await writeFile(inProject('tsconfig.json'), JSON.stringify({ compilerOptions: COMPILER_OPTIONS }))
  await execute(project.directory, 'node', join(ROOT, 'test/node_modules/typescript-5/bin/tsc'))

  await copyFile(join(import.meta.dirname, 'subscriptions-server.mjs'), inProject('bus.js'))
  await copyFile(join(import.meta.dirname, 'subscriptions-client.mjs'), inProject('page.js'))
  await build({
    entryPoints: [inProject('page.js')],
    outfile: inProject('page.bundle.js'),
    bundle: true,
    format: 'esm',
    banner: { js: FAST_TIMERS },
    logLevel: 'error',
  })
}

/** A process that runs the commands of subscriptions-server.mjs or subscriptions-client.mjs. */
export class Remote {
  readonly child: ChildProcess
  output = ''
  readonly #exited: Promise<unknown>
  readonly #calls = new Map<number, { resolve(result: unknown): void; reject(error: Error): void }>()
  #lastId = 0

  constructor(project: Project, ...args: string[]) {
    this.child = spawn(process.execPath, args, {
      cwd: project.directory,
      env: userEnvironment(),
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    })
    for (const stream of [this.child.stdout, this.child.stderr]) {
      stream?.on('data', (text) => {
        this.output += text
      })
    }
    this.child.on('message', ({ id, result }: { id: number; result: unknown }) => {
      this.#calls.get(id)?.resolve(result)
      this.#calls.delete(id)
    })
    this.#exited = once(this.child, 'close').then(() => {
      for (const { reject } of this.#calls.values()) reject(new Error(`the process exited:\n${this.output}`))
    })
  }

  call(command: string, input?: unknown): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const id = ++this.#lastId
      this.#calls.set(id, { resolve, reject })
      this.child.send(
        { id, command, input },
        (error) => error && reject(new Error(this.output, { cause: error })),
      )
    })
  }

  async kill(): Promise<void> {
    this.child.kill('SIGKILL')
    await this.#exited
  }
}

export class Server extends Remote {
  readonly ports = {} as Record<Framework, number>

  constructor(project: Project) {
    super(project, '--import', join(ROOT, 'test/package/programs/any-port.mjs'), 'bus.js')
  }

  async start(): Promise<void> {
    for (const framework of FRAMEWORKS) {
      const port = new Promise<number>((resolve) => {
        this.child.on('message', (message) => typeof message === 'number' && resolve(message))
      })
      await this.call('start', `${framework}-server.js`)
      this.ports[framework] = await port
    }
  }
}
