/**
 * Every contender starts its own PostgreSQL. On a shared one, each `NOTIFY` would also wake the listeners of the other contenders.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { fail, forkCompanion, freePort } from './tools.mjs'

/** Debian keeps the server off the PATH. */
const DEBIAN = '/usr/lib/postgresql'
/** PostgreSQL refuses to run as root. */
const USER = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : undefined

/**
 * Starts a PostgreSQL on loopback with the default settings, so commits wait for the disk. It ends with this process.
 * @returns {Promise<{ url: string, pid: number }>}
 */
export async function startPrivatePostgres() {
  const options = { program: findProgram() }
  // A companion can clean up even if this process is killed.
  const [server] = await once(forkCompanion({ file: import.meta.url, main: runPostgres, options }), 'message')
  return server
}

function findProgram() {
  const { POSTGRES_SERVER, PATH = '' } = process.env
  const versions = existsSync(DEBIAN) ? readdirSync(DEBIAN) : []
  const folders = [...PATH.split(delimiter), ...versions.map((version) => join(DEBIAN, version, 'bin'))]
  const paths = POSTGRES_SERVER ? [POSTGRES_SERVER] : folders.map((folder) => join(folder, 'postgres'))
  const program = paths.find((path) => existsSync(path))
  if (!program) throw new Error('Install PostgreSQL, or set POSTGRES_SERVER to the path of `postgres`')
  return program
}

export async function runPostgres({ program }) {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1))
  const directory = mkdtempSync(join(USER ? '/tmp' : tmpdir(), 'resumable-bus-bench-'))
  const toolOf = (name) => join(dirname(program), name)
  const asOwner = { ...USER, cwd: directory }
  let child
  process.on('exit', () => {
    // `pg_ctl` waits until the server has stopped writing. The signal is for a server that has no PID file yet.
    spawnSync(toolOf('pg_ctl'), ['stop', '--mode=immediate', '-D', directory], asOwner)
    child?.kill('SIGQUIT')
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 })
  })

  if (USER) chownSync(directory, USER.uid, USER.gid)
  const cluster = ['--username=postgres', '--auth=trust', '--encoding=UTF8', '--locale=C', directory]
  execFileSync(toolOf('initdb'), cluster, { ...asOwner, stdio: 'pipe' })

  const port = await freePort()
  const args = ['-D', directory, '-h', '127.0.0.1', '-p', `${port}`, '-c', 'unix_socket_directories=']
  child = spawn(program, args, { ...asOwner, stdio: ['ignore', 'ignore', 'pipe'] })
  let log = ''
  child.on('exit', () => fail(`postgres exited:\n${log}`))
  await new Promise((resolve) => {
    child.stderr.on('data', (text) => {
      log = (log + text).slice(-10_000)
      if (log.includes('ready to accept connections')) resolve()
    })
  })
  process.send({ url: `postgres://postgres@127.0.0.1:${port}/postgres`, pid: child.pid })
}
