/** The demo's server: one bus, its state, one page, and a door for each of the page's buttons. Loopback only. */
import { createServer } from 'node:http'
import { fileURLToPath } from 'node:url'
import { serveSse } from 'resumable-bus/node'
import { formatSseFrame } from 'resumable-bus/sse'
import { pageFiles } from '../shared/files.mjs'
import {
  closeServer,
  endAtSignals,
  fromEnvironment,
  giveUp,
  isLocal,
  json,
  listen,
  plain,
  serveFile,
} from '../shared/serving.mjs'
import { Clients, READERS } from './clients.mjs'
import { openHistory } from './history.mjs'
import { serveOverPaths } from './path.mjs'
import { openSource } from './source.mjs'

const DEFAULT_PORT = 4000
const DEFAULT_HISTORY = fileURLToPath(new URL('history.db', import.meta.url))

/** The defaults of `EventBus`, for the figures of the page. */
const RING_SIZE = 8000
const MAX_QUEUED = 256

/** How many events "Send again" repeats. */
const REPEATED = 5
const BURST = 1000
/** "Go offline" lets bursts go by, so that nobody has to wait until the ring has moved on by itself. */
const BURSTS_EVERY_MS = 250

const readPageFile = pageFiles(new URL('./public/', import.meta.url), 'state')

/**
 * Serves until `close()`.
 *
 * @param {{ port?: number, linesPerSecond?: number, retryMs?: number, historyFile: string }} options Without a port:
 *   4000, or the next free one.
 * @returns {Promise<{ url: string, source: { kind: string }, close(): Promise<void> }>}
 */
export async function startDemo({ port, linesPerSecond, retryMs, historyFile }) {
  const clients = new Clients()
  const history = await openHistory(historyFile)
  const streams = new AbortController()
  let newest = []
  const source = openSource(
    async (input) => {
      // The bus prints why a publish failed.
      const event = await history.publish(input).catch(() => undefined)
      if (event === undefined) return
      newest = [...newest.slice(1 - REPEATED), event]
    },
    { linesPerSecond },
  )

  async function restart() {
    await history.renew()
    newest = []
  }

  /** What a server that keeps no books would do after a reconnect: events that the client has go out once more. */
  function repeat(client) {
    const { epoch } = history.bus
    clients.write(client, newest.map((event) => formatSseFrame(event, { epoch, event: false })).join(''))
  }

  const burst = () => source.burst(BURST)

  function leave(readers) {
    for (const client of readers) clients.turnAway(client)
    let left = Math.ceil(RING_SIZE / BURST) + 1
    const timer = setInterval(() => {
      burst()
      left -= 1
      if (left === 0) clearInterval(timer)
    }, BURSTS_EVERY_MS)
    timer.unref()
  }

  /** A press acts on every reader of the page. */
  const onEach = (act) => (readers) => readers.forEach(act)
  const buttons = {
    '/cut': onEach((client) => clients.cut(client)),
    '/silence': onEach((client) => clients.silence(client)),
    '/burst': burst,
    '/leave': leave,
    '/repeat': onEach(repeat),
    '/restart': restart,
  }

  function stream(client, req, res) {
    const { bus } = history
    if (clients.isTurnedAway(client, req.headers['last-event-id'], bus)) {
      req.socket.cut()
      return
    }
    clients.connected(client, req.socket, res)
    // A page that is opened late gets the state, or for its `EventSource` what the ring still has. Any type may come, so events
    // go out without an `event:` line and reach its `onmessage`.
    const snapshot = () => ({ data: history.state, lastEventId: history.state.lastId })
    const beginning = client.reader === 'store' ? { snapshot } : { from: 'earliest' }
    serveSse(clients.watch(bus, client), req, res, {
      event: false,
      retryMs,
      signal: streams.signal,
      ...beginning,
    })
  }

  function stats(page) {
    const { bus, state } = history
    const { warned, resyncs, ringEvents } = bus.stats()
    return {
      source: source.describe(),
      history: history.describe(),
      bus: {
        epoch: bus.epoch,
        lastEventId: bus.lastEventId,
        earliestAvailableId: bus.earliestAvailableId,
        ringSize: RING_SIZE,
        maxQueued: MAX_QUEUED,
        ringEvents,
        warned,
        resyncs,
        /** Events of this bus and those before it. */
        total: state.total,
      },
      ...clients.troubles(page),
      subscribers: clients.describe(page),
    }
  }

  async function answer(req, res) {
    if (!isLocal(req)) return plain(res, 403, 'This demo only accepts requests to its own address.')
    const [path, query = ''] = req.url.split('?', 2)
    const asked = new URLSearchParams(query)
    const page = asked.get('client') ?? ''

    if (Object.hasOwn(buttons, path)) {
      if (req.method !== 'POST') return plain(res, 405, 'POST', { Allow: 'POST' })
      const readers = clients.ofPage(page)
      if (readers.length === 0) return plain(res, 404, 'No such page is connected.')
      await buttons[path](readers)
      return plain(res, 204)
    }
    if (req.method !== 'GET' && req.method !== 'HEAD') return plain(res, 405, 'GET', { Allow: 'GET, HEAD' })
    if (path === '/events') {
      const reader = asked.get('reader') ?? READERS[0]
      if (!/^[a-z0-9]{1,32}$/.test(page))
        return plain(res, 400, 'client must be 1 to 32 characters from a-z and 0-9')
      if (!READERS.includes(reader)) return plain(res, 400, `reader: ${READERS.join(' or ')}`)
      return stream(clients.of(page, reader), req, res)
    }
    if (path === '/stats') return json(res, JSON.stringify(stats(page)))
    return serveFile(req, res, path, readPageFile)
  }

  const server = serveOverPaths(
    createServer((req, res) => {
      answer(req, res).catch((error) => {
        if (res.headersSent) res.destroy()
        else plain(res, 500, String(error))
      })
    }),
  )

  return {
    url: await listen(server, port, DEFAULT_PORT),
    source: source.describe(),
    async close() {
      const closed = closeServer(server)
      source.stop()
      streams.abort()
      clients.close()
      await closed
      await history.close()
    },
  }
}

/** `PORT`, `LINES_PER_SECOND`, `RETRY_MS` and `HISTORY` are read from the environment. Ends at SIGINT and SIGTERM. */
export async function main() {
  const demo = await (async () =>
    startDemo({
      port: fromEnvironment('PORT', 0, 65_535),
      linesPerSecond: fromEnvironment('LINES_PER_SECOND', 1, 1000),
      retryMs: fromEnvironment('RETRY_MS', 1, 60_000),
      historyFile: process.env.HISTORY || DEFAULT_HISTORY,
    }))().catch(giveUp)
  const what = demo.source.kind === 'input' ? 'lines of standard input' : 'system metrics'
  process.stdout.write(`  ${demo.url}\n  events: ${what}. Press Ctrl+C to stop.\n\n`)
  endAtSignals(demo.close, 3000)
}
