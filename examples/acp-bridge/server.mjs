/**
 * The server of the example, on the loopback interface.
 *
 * | Path | Purpose |
 * |---|---|
 * | `/acp` | The bridge, over HTTP and WebSocket |
 * | `GET /agent` | The agent's name, its folder, and why it last failed |
 * | `GET /record?session=` | The text that the agent has sent in a session |
 * | `POST /disconnect` | Disconnects the page that the header `Demo-Page` names |
 */
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { createSecureServer } from 'node:http2'
import { createAcpBridge } from 'resumable-bus/acp'
import { spawnAgent, toNodeHandler, toNodeUpgradeHandler } from 'resumable-bus/node'
import { WebSocketServer } from 'ws'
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
import { Outages } from './outages.mjs'
import { Recorder } from './recorder.mjs'

const DEFAULT_PORT = 4200
/** Longer than the five seconds that `spawnAgent` gives an agent to exit. */
const END_WITHIN_MS = 10_000

const readPageFile = pageFiles(new URL('./public/', import.meta.url), 'acp')

/**
 * @param {object} options
 * @param {readonly string[]} options.commandLine Starts an agent.
 * @param {string} options.agentName For the page.
 * @param {number | undefined} options.port
 * @param {number | undefined} options.outageMs
 * @returns {Promise<{ url: string, close(): Promise<void> }>}
 */
async function startServer({ commandLine: [command, ...args], agentName, port, outageMs }) {
  const outages = new Outages(outageMs)
  const recorder = new Recorder()
  let failure

  const bridge = createAcpBridge({
    // Every local page belongs to the same user, so all of them share one agent. `isLocal` rejects other requests.
    authorize: () => 'you',
    connectAgent({ signal }) {
      failure = undefined
      return recorder.record(spawnAgent(command, args, { signal }))
    },
    onDiagnostic({ error }) {
      if (!error) return
      failure = error.message
      process.stderr.write(`  ${failure}\n`)
    },
  })
  const handleAcp = toNodeHandler(bridge.handleRequest)
  const handleUpgrade = toNodeUpgradeHandler(bridge.handleUpgrade, new WebSocketServer({ noServer: true }))

  async function handle(req, res) {
    if (!isLocal(req)) return plain(res, 403, 'This example only accepts requests to its own address.')
    const [path, query] = req.url.split('?', 2)
    switch (path) {
      case '/acp':
        return outages.admit(req, res) && handleAcp(req, res)
      case '/agent':
        return json(res, JSON.stringify({ name: agentName, cwd: process.cwd(), failure }))
      case '/record':
        return json(res, JSON.stringify({ text: recorder.textOf(new URLSearchParams(query).get('session')) }))
      case '/disconnect':
        if (req.method !== 'POST') return plain(res, 405, 'POST', { Allow: 'POST' })
        return json(res, JSON.stringify({ outageMs: outages.start(req) }))
      default:
        return serveFile(req, res, path, readPageFile)
    }
  }

  const { server, closeSessions } = createDemoServer((req, res) => {
    handle(req, res).catch((error) => {
      if (res.headersSent) res.destroy()
      else plain(res, 500, String(error))
    })
  })

  server.on('upgrade', (req, socket, head) => {
    if (req.url !== '/acp') {
      if (server.listenerCount('upgrade') === 1) socket.destroy()
      else socket.on('error', () => {}) // left to another listener, but a reset must not crash the process
    } else if (isLocal(req)) handleUpgrade(req, socket, head)
    else socket.destroy()
  })

  return {
    url: await listen(server, port, DEFAULT_PORT),
    async close() {
      closeSessions()
      await Promise.all([bridge.close(), closeServer(server)])
    },
  }
}

/**
 * With a key and a certificate, the server speaks HTTP/2: all streams of a browser then share one connection. Over HTTP/1.1 it opens
 * six at the most.
 */
function createDemoServer(handler) {
  const { TLS_KEY, TLS_CERT } = process.env
  if (!TLS_KEY || !TLS_CERT) return { server: createServer(handler), closeSessions: () => {} }
  const tls = { key: readFileSync(TLS_KEY), cert: readFileSync(TLS_CERT), allowHTTP1: true }
  const server = createSecureServer(tls, handler)
  const sessions = new Set()
  server.on('session', (session) => {
    sessions.add(session)
    session.once('close', () => sessions.delete(session))
  })
  const closeSessions = () => {
    for (const session of sessions) session.close()
  }
  return { server, closeSessions }
}

/** Serves until SIGINT or SIGTERM. Reads `PORT` and `CUT_MS` from the environment. */
export async function main(commandLine, agentName) {
  const server = await (async () =>
    startServer({
      commandLine,
      agentName,
      port: fromEnvironment('PORT', 0, 65_535),
      outageMs: fromEnvironment('CUT_MS', 0, 60_000),
    }))().catch(giveUp)
  process.stdout.write(`  ${server.url}\n  agent: ${agentName}. Press Ctrl+C to stop.\n\n`)
  endAtSignals(server.close, END_WITHIN_MS)
}
