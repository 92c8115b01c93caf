/** Runs a Redis, unless `REDIS_URL` names one, and two servers. A server that has ended is started again, on its port. */
import { fork, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { endAtSignals, fromEnvironment, giveUp } from '../shared/serving.mjs'

const SERVER = fileURLToPath(new URL('./server.mjs', import.meta.url))
const RESTART_MS = 2000

const servers = new Set()
let isEnding = false

async function freePort() {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address()
  server.close()
  await once(server, 'close')
  return port
}

/** Keeps its data in memory only. Ends with this process, after the servers: they still publish when they end. */
async function startRedis() {
  const port = await freePort()
  const options = ['--port', port, '--bind', '127.0.0.1', '--save', '', '--dir', tmpdir()]
  // Detached, so that a Ctrl-C does not reach it.
  const redis = spawn(process.env.REDIS_SERVER ?? 'redis-server', options, {
    stdio: 'ignore',
    detached: true,
  })
  process.once('exit', () => redis.kill())
  await once(redis, 'spawn').catch(() => {
    throw new Error('The board needs Redis: install redis-server, or set REDIS_URL.')
  })
  return `redis://127.0.0.1:${port}`
}

/** Resolves with the address of the server. */
async function startServer(name, redisUrl, port) {
  const env = { ...process.env, SERVER_NAME: name, REDIS_URL: redisUrl, PORT: port ?? '' }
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
    if (!isEnding) startServer(name, redisUrl, new URL(url).port).catch(giveUp)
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
    const redisUrl = process.env.REDIS_URL || (await startRedis())
    const urls = await Promise.all([
      startServer('1', redisUrl, port),
      startServer('2', redisUrl, port && port + 1),
    ])
    process.stdout.write(`  ${urls.join('\n  ')}\n  one board on two servers. Press Ctrl+C to stop.\n\n`)
  } catch (error) {
    for (const server of servers) server.kill()
    giveUp(error)
  }
}
