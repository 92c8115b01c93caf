/**
 * The server of the example, on the loopback interface: the bridge, the files of the page, and what the page needs to show a
 * cut.
 *
 * | path | |
 * |---|---|
 * | `/acp` | the bridge |
 * | `POST /cut` | cuts the page off |
 * | `/record` | what the page's agent has said so far |
 * | `/fault` | why the agent has ended |
 * | `/shared` | WebSockets to an agent that all pages share |
 *
 * A page names itself in the header `Demo-Page`.
 */
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { createSecureServer } from 'node:http2'
import { setTimeout as delay } from 'node:timers/promises'
import { createAcpBridge } from 'resumable-bus/acp'
import { toNodeHandler, toNodeUpgradeHandler } from 'resumable-bus/node'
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
import { createAgents } from './agents.mjs'
import { connectionOf, Pages, reset } from './pages.mjs'

const DEFAULT_PORT = 4200
/** How long an agent waits for a page that has vanished. */
const GRACE_MS = 30_000
/** A page may ask why its agent has ended before the server knows. */
const FAULT_WITHIN_MS = 1000
/** Longer than the agents may take. */
const END_WITHIN_MS = 10_000

const readPageFile = pageFiles(new URL('./public/', import.meta.url), 'acp')

/**
 * @param {object} options
 * @param {readonly string[]} options.commandLine Starts an agent.
 * @param {string} options.agentName For the page.
 * @param {number | undefined} options.port
 * @param {number | undefined} options.cutMs
 * @returns {Promise<{ url: string, close(): Promise<void> }>}
 */
async function startServer({ commandLine, agentName, port, cutMs }) {
  const agents = createAgents(commandLine)
  const pages = new Pages(cutMs)

  const bridge = createAcpBridge({
    sessionGraceMs: GRACE_MS,
    connectionGraceMs: GRACE_MS,
    async connectAgent({ request, signal }) {
      const page = pages.get(request.headers.get('demo-page'))
      pages.startRecord(page)
      const { resolveEnded } = page
      const streams = await agents.start(signal, (fault) => {
        if (fault !== undefined) process.stderr.write(`  ${fault}\n`)
        resolveEnded(fault)
      })
      return pages.record(page, streams)
    },
  })
  const answerAcp = toNodeHandler(bridge.handleRequest)

  /** Whoever reaches this server is its one user, whose pages share one agent. */
  const sharedBridge = createAcpBridge({
    authorize: () => 'you',
    connectAgent: ({ signal }) =>
      agents.start(signal, (fault) => fault !== undefined && process.stderr.write(`  ${fault}\n`)),
  })
  const openSocket = toNodeUpgradeHandler(sharedBridge.handleUpgrade, new WebSocketServer({ noServer: true }))

  async function answer(req, res) {
    if (!isLocal(req)) return plain(res, 403, 'This example only accepts requests to its own address.')
    const [path] = req.url.split('?', 1)
    if (!['/acp', '/cut', '/record', '/fault'].includes(path)) return serveFile(req, res, path, readPageFile)

    const name = req.headers['demo-page'] ?? ''
    if (!/^[a-z0-9]{1,32}$/.test(name))
      return plain(res, 400, 'Demo-Page must be 1 to 32 characters from a-z and 0-9')
    const page = pages.get(name)
    if (path === '/acp') {
      if (pages.admit(page, connectionOf(req))) return answerAcp(req, res)
      reset(connectionOf(req))
    } else if (path === '/cut') {
      if (req.method !== 'POST') return plain(res, 405, 'POST', { Allow: 'POST' })
      json(res, JSON.stringify({ awayMs: pages.cut(page, connectionOf(req)) }))
    } else if (path === '/record') {
      const { updates, text } = page
      json(res, JSON.stringify({ agent: agentName, cwd: process.cwd(), updates, text }))
    } else {
      const fault = await Promise.race([page.ended, delay(FAULT_WITHIN_MS, undefined, { ref: false })])
      json(res, JSON.stringify({ fault }))
    }
  }

  const { server, closeSessions } = createDemoServer((req, res) => {
    answer(req, res).catch((error) => {
      if (res.headersSent) res.destroy()
      else plain(res, 500, String(error))
    })
  })

  server.on('upgrade', (req, socket, head) => {
    if (req.url === '/shared' && isLocal(req)) openSocket(req, socket, head)
    else socket.destroy()
  })

  return {
    url: await listen(server, port, DEFAULT_PORT),
    async close() {
      closeSessions()
      await Promise.all([bridge.close(), sharedBridge.close(), closeServer(server), agents.allEnded()])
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
      cutMs: fromEnvironment('CUT_MS', 0, 60_000),
    }))().catch(giveUp)
  process.stdout.write(`  ${server.url}\n  agent: ${agentName}. Press Ctrl+C to stop.\n\n`)
  endAtSignals(server.close, END_WITHIN_MS)
}
