/**
 * What `attachSession` costs a page, compared with the SDK's client on the same stream, which loads the session by hand. A page
 * without saved state joins a session, and then prompts. The bridge and its agent run in another process, so CPU time is the page's.
 * It uses version 1: in version 2, the SDK's validation of each update takes most of the time.
 */

import { once } from 'node:events'
import { createServer } from 'node:http'
import { client } from '@agentclientprotocol/sdk'
import { WebSocket, WebSocketServer } from 'ws'
import { attachSession, createAcpBridge, createAcpHttpStream } from '../dist/acp.js'
import { toNodeHandler, toNodeUpgradeHandler } from '../dist/node.js'
import { forkCompanion } from './harness/tools.mjs'

/** A usual session has 10 turns. Each produces 20 KB: ten messages and ten tool results, of 1 KB each. */
const TURNS = 10
const STEPS = 10
const STEP_BYTES = 1000
/** The word-sized chunks of the turn that the page watches. */
const LIVE_UPDATES = 1000

const LIVE_PROMPT = 'live'
const SESSION = { sessionId: 'session-1', cwd: '/project' }
const INFO = { name: 'bench', version: '1' }
const INITIALIZE = { protocolVersion: 1, clientInfo: INFO }
const text = (value) => ({ type: 'text', text: value })
const promptParams = (prompt) => ({ sessionId: SESSION.sessionId, prompt: [text(prompt)] })

const subject = { name: '`attachSession`', join: attach }
const baselines = [{ name: 'Plain client', join: loadByHand }]
const row = (title, unit, field) => ({ title, unit, subject, baselines, pick: (sample) => sample[field] })

// A short session takes more samples to warm up. Until then, CPU time includes the compiler's.
export default [
  { turns: TURNS, sampling: { rounds: 1, warmups: 15, samples: 9 } },
  { turns: 10 * TURNS, sampling: { rounds: 1, warmups: 4, samples: 7 } },
].map(({ turns, sampling }) => ({
  section: 'ACP',
  sampling,
  options: { turns },
  prepare,
  rows: [
    row(`Attaching to ${turns} turns over HTTP: time to the whole history`, 'ms', 'historyMs'),
    row('… requests', 'requests', 'attachRequests'),
    row("… the page's CPU per live update", 'µs', 'updateUs'),
  ],
}))

async function prepare({ join, turns }) {
  const server = forkCompanion({ file: import.meta.url, main: runBridge, options: { turns } })
  const [url] = await once(server, 'message')
  const history = Array.from({ length: turns }, (_, turn) => conversationOf(`${turn}`)).join('')
  const liveTurn = [...outputOf(LIVE_PROMPT)].map(textIn).join('')

  return {
    async sample() {
      server.send('reset')
      await once(server, 'message')
      const page = createPage()
      // Includes the requests that open event streams.
      let requests = 0
      function countingFetch(...args) {
        requests++
        return fetch(...args)
      }

      const start = performance.now()
      const session = await join(page, createAcpHttpStream(url, { fetch: countingFetch }))
      const historyMs = performance.now() - start
      const attachRequests = requests
      expectText('history', page.view.join(''), history)

      page.view = []
      const cpuAtStart = process.cpuUsage()
      await session.prompt(LIVE_PROMPT)
      const { user, system } = process.cpuUsage(cpuAtStart)
      // A plain client is not sent its own prompt.
      const output = page.view.filter((part) => part !== LIVE_PROMPT)
      expectText('live turn', output.join(''), liveTurn)
      if (output.length !== LIVE_UPDATES) throw new Error(`${output.length} of ${LIVE_UPDATES} live updates`)

      session.close()
      return { historyMs, attachRequests, updateUs: (user + system) / LIVE_UPDATES }
    },
  }
}

function expectText(name, actual, expected) {
  if (actual !== expected)
    throw new Error(`wrong ${name}: ${actual.length} characters, expected ${expected.length}`)
}

function createPage() {
  const app = client().onNotification('session/update', ({ params }) => {
    page.view.push(textIn(params.update))
  })
  const page = { app, view: [] }
  return page
}

async function attach(page, stream) {
  const onReset = () => {
    page.view = []
  }
  const session = attachSession(page.app, stream, { name: INFO.name, ...SESSION, onReset })
  await session.ready
  return session
}

async function loadByHand(page, stream) {
  const connection = page.app.connect(stream)
  const { agent } = connection
  await agent.request('initialize', INITIALIZE)
  await agent.request('session/load', { ...SESSION, mcpServers: [] })
  return {
    prompt: (prompt) => agent.request('session/prompt', promptParams(prompt)),
    close: () => connection.close(),
  }
}

/** The agent's updates for a prompt. Each has a text of its own, so that the order can be checked. */
function* outputOf(prompt) {
  const chunk = (value) => ({ sessionUpdate: 'agent_message_chunk', content: text(value) })
  if (prompt === LIVE_PROMPT) {
    for (let n = 0; n < LIVE_UPDATES; n++) yield chunk(`word ${n} `)
    return
  }
  for (let step = 0; step < STEPS; step++) {
    const id = `${prompt}-${step}`
    const filled = (kind) => `${kind} ${id} `.padEnd(STEP_BYTES, 'The quick brown fox jumps over the dog\n')
    yield chunk(filled('message'))
    yield {
      sessionUpdate: 'tool_call',
      toolCallId: `tool-${id}`,
      title: 'npm test',
      status: 'completed',
      content: [{ type: 'content', content: text(filled('tool')) }],
    }
  }
}

function conversationOf(prompt) {
  return prompt + [...outputOf(prompt)].map(textIn).join('')
}

function textIn({ sessionUpdate, content }) {
  return sessionUpdate === 'tool_call' ? content[0].content.text : content.text
}

/** Each message replaces the bridge, so that the live turn of one sample is not in the history of the next. */
export async function runBridge({ turns }) {
  let bridge
  const sockets = new WebSocketServer({ noServer: true })
  const onUpgrade = toNodeUpgradeHandler((request) => bridge.handleUpgrade(request), sockets)
  const server = createServer(toNodeHandler((request) => bridge.handleRequest(request)))
  // A socket that closes as a request is sent would add a retry.
  server.keepAliveTimeout = 0
  await once(server.on('upgrade', onUpgrade).listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${server.address().port}/acp`

  process.on('message', async () => {
    await bridge?.close()
    bridge = createAcpBridge({ authorize: () => 'user', connectAgent: createAgent })
    await writeHistory(url, turns)
    process.send('ready')
  })
  process.send(url)
}

/** An earlier page, which runs the turns and leaves. */
async function writeHistory(url, turns) {
  const socket = new WebSocket(url)
  let onResponse
  let nextId = 0
  socket.on('message', (frame) => {
    const message = JSON.parse(frame)
    if (!message.method) onResponse(message)
  })
  async function request(method, params) {
    socket.send(JSON.stringify({ jsonrpc: '2.0', id: nextId++, method, params }))
    const { error } = await new Promise((resolve) => {
      onResponse = resolve
    })
    if (error) throw new Error(`${method} failed: ${error.message}`)
  }
  await once(socket, 'open')
  await request('initialize', INITIALIZE)
  await request('session/new', { cwd: SESSION.cwd, mcpServers: [] })
  for (let turn = 0; turn < turns; turn++) {
    await request('session/prompt', promptParams(`${turn}`))
  }
  socket.close(1000)
  await once(socket, 'close')
}

/** Lists its session, but cannot replay it, so the history comes from the bridge's transcript. */
function createAgent() {
  const agentCapabilities = { sessionCapabilities: { list: {} } }

  function* runTurn(id, { sessionId, prompt }) {
    for (const update of outputOf(prompt[0].text))
      yield { method: 'session/update', params: { sessionId, update } }
    yield { id, result: { stopReason: 'end_turn' } }
  }

  function* respondTo({ id, method, params }) {
    if (method === 'initialize') yield { id, result: { protocolVersion: 1, agentCapabilities } }
    else if (method === 'session/new') yield { id, result: { sessionId: SESSION.sessionId } }
    else if (method === 'session/list') yield { id, result: { sessions: [SESSION] } }
    else if (method === 'session/prompt') yield* runTurn(id, params)
    else if (id !== undefined) yield { id, error: { code: -32601, message: 'Method not found' } }
  }

  return new TransformStream({
    transform(request, output) {
      for (const message of respondTo(request)) output.enqueue({ jsonrpc: '2.0', ...message })
    },
  })
}
