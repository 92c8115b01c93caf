/** One of the servers: it works on jobs of its own, and serves the jobs and rooms of all servers. Loopback only. */
import { randomUUID } from 'node:crypto'
import { createServer } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import { serveChannels } from 'resumable-bus/node'
import { createProjection } from 'resumable-bus/state'
import { pageFiles } from '../shared/files.mjs'
import {
  closeServer,
  endAtSignals,
  fromEnvironment,
  isLocal,
  listen,
  plain,
  serveFile,
} from '../shared/serving.mjs'
import { openBus } from './backend.mjs'
import { board, KINDS } from './public/board.js'
import { isValid, MAX_NAME_LENGTH } from './public/chat.js'
import { openRooms } from './rooms.mjs'

const DEFAULT_PORT = 4300
const STEP_MS = 150

const name = process.env.SERVER_NAME
const bus = await openBus('board')
const projection = createProjection(bus, { ...board, storeAs: 'board' })
await projection.ready
const rooms = await openRooms()

let isEnding = false
const streams = new AbortController()

async function work(kind) {
  while (!isEnding) {
    const id = randomUUID().slice(0, 8)
    await bus.publish({ type: 'started', data: { id, kind, server: name } })
    for (let percent = 0; percent < 100 && !isEnding; percent += 1 + Math.round(9 * Math.random())) {
      await bus.publish({ type: 'progress', data: { id, percent } })
      await delay(STEP_MS)
    }
    if (!isEnding) await bus.publish({ type: 'finished', data: { id } })
  }
}

/** Takes jobs of this server off the board on which nobody works any more. */
async function clearJobs() {
  for (const { id, server } of Object.values(projection.value.running)) {
    if (server === name) await bus.publish({ type: 'lost', data: { id } })
  }
}

await clearJobs() // of the process before this one, if it was killed
const working = KINDS.map((kind) => work(kind).catch((error) => console.error(`  ${kind}: ${error.message}`)))

const readPageFile = pageFiles(new URL('./public/', import.meta.url), 'client', 'state')

async function handle(req, res) {
  if (!isLocal(req)) return plain(res, 403, 'This example only accepts requests to its own address.')
  const [path] = req.url.split('?')
  if (path === '/name') return plain(res, 200, name)
  if (path === '/stop' && req.method === 'POST') {
    plain(res, 204)
    return close()
  }
  const isRoomPost = path.startsWith('/rooms/') && req.method === 'POST'
  if (path !== '/events' && !isRoomPost) return serveFile(req, res, path, readPageFile)

  // Anybody can claim any name here. A real server takes the user from the session.
  const user = new URLSearchParams(req.url.slice(path.length)).get('user')
  if (!isValid(user, MAX_NAME_LENGTH))
    return plain(res, 400, `A name must have 1 to ${MAX_NAME_LENGTH} characters.`)
  if (isRoomPost) return rooms.post(path, user, req, res)
  const resolve = (channel) =>
    channel === 'jobs' ? { bus, snapshot: projection } : rooms.channel(channel, user)
  return serveChannels(resolve, req, res, { signal: streams.signal, maxDurationMs: 30_000 })
}

const server = createServer((req, res) => handle(req, res).catch(() => res.destroy()))

async function close() {
  if (isEnding) return
  isEnding = true
  await Promise.all(working)
  await clearJobs()
  const closed = closeServer(server)
  streams.abort()
  await closed
  await Promise.all([bus.close(), rooms.close()])
  process.exit()
}

endAtSignals(close, 3000)
process.once('disconnect', close)
process.send(await listen(server, fromEnvironment('PORT', 0, 65_535), DEFAULT_PORT))
