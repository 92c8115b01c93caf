/** Runs two servers. A server that has ended is started again, on its port. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { endAtSignals, fromEnvironment, giveUp } from '../shared/serving.mjs'

const SERVER = fileURLToPath(new URL('./server.mjs', import.meta.url))
const RESTART_MS = 2000

const servers = new Set()
let isEnding = false

/** The servers' SQLite file, which is deleted when this process ends. */
function temporaryFile() {
  const folder = mkdtempSync(join(tmpdir(), 'resumable-bus-board-'))
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }))
  return join(folder, 'board.db')
}

/** Resolves with the address of the server. */
async function startServer(name, backend, port) {
  const env = { ...process.env, ...backend, SERVER_NAME: name, PORT: port ?? '' }
  const child = fork(SERVER, { env })
  servers.add(child)
  child.once('exit', () => servers.delete(child))
  const ended = once(child, 'exit').then(() => {
    throw new Error(`Server ${name} did not start.`)
  })
  ended.catch(() => {})
  const [url] = await Promise.race([once(child, 'message'), ended])
  child.once('exit', async () => {
    await delay(RESTART_MS)
    if (!isEnding) startServer(name, backend, new URL(url).port).catch(giveUp)
  })
  return url
}

async function close() {
  isEnding = true
  for (const server of servers) server.kill()
  while (servers.size > 0) await delay(20)
  process.exit()
}

export async function main() {
  endAtSignals(close, 4000)
  try {
    const port = fromEnvironment('PORT', 0, 65_535)
    const { REDIS_URL } = process.env
    const backend = REDIS_URL ? { REDIS_URL } : { BOARD_FILE: temporaryFile() }
    const urls = await Promise.all([
      startServer('1', backend, port),
      startServer('2', backend, port && port + 1),
    ])
    const where = REDIS_URL ? 'Redis' : 'SQLite'
    process.stdout.write(
      `  ${urls.join('\n  ')}\n  one board on two servers, in ${where}. Press Ctrl+C to stop.\n\n`,
    )
  } catch (error) {
    for (const server of servers) server.kill()
    giveUp(error)
  }
}
