/** One of the servers: it works on jobs of its own, and shows those of all servers. Loopback only. */
import { randomUUID } from 'node:crypto'
import { createServer } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import { createClient } from 'redis'
import { serveSse } from 'resumable-bus/node'
import { createRedisBus } from 'resumable-bus/redis'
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
import { board, KINDS } from './public/board.js'

const DEFAULT_PORT = 4300
const STEP_MS = 150

const name = process.env.SERVER_NAME
const client = createClient({ url: process.env.REDIS_URL })
const bus = await createRedisBus({ client, key: 'board' })
const projection = createProjection(bus, { ...board, storeAs: 'board' })
await projection.ready

let isEnding = false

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

const readPageFile = pageFiles(new URL('./public/', import.meta.url), 'state')

const server = createServer((req, res) => {
  if (!isLocal(req)) plain(res, 403, 'This example only accepts requests to its own address.')
  else if (req.url.startsWith('/events')) serveSse(bus, req, res, { snapshot: projection })
  else if (req.url === '/stop' && req.method === 'POST') {
    plain(res, 204)
    close()
  } else serveFile(req, res, req.url, readPageFile).catch(() => res.destroy())
})

async function close() {
  if (isEnding) return
  isEnding = true
  await Promise.all(working)
  await clearJobs()
  await bus.close()
  await closeServer(server)
  process.exit()
}

endAtSignals(close, 3000)
process.once('disconnect', close)
process.send(await listen(server, fromEnvironment('PORT', 0, 65_535), DEFAULT_PORT))
