/**
 * The server's CPU time per notification from an agent to its client, including the agent, which runs in the server's process.
 * Each client has its own connection, agent and session, and all prompt at once.
 */

import { once } from 'node:events'
import { Agent, createServer, request } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import * as v1 from '@agentclientprotocol/sdk'
import * as v2 from '@agentclientprotocol/sdk/experimental/v2'
import { WebSocket, WebSocketServer } from 'ws'
import { createAcpBridge } from '../dist/acp.js'
import { toNodeHandler, toNodeUpgradeHandler } from '../dist/node.js'
import { fail, forkCompanion } from './harness/tools.mjs'

const bridge = { name: 'Bridge', create: createBridge }
const sdk = { name: 'SDK `AcpServer` (cannot replay)', create: createSdkServer }

export default ['HTTP', 'WebSocket'].flatMap((transport) => [
  ...[1, 2].flatMap((version) => [
    variant({ transport, version, clients: 1, count: 5000 }),
    variant({ transport, version, clients: 100, count: 200 }),
  ]),
  variant({ transport, version: 1, clients: 100, count: 20, pauseMs: 20 }),
])

function variant(options) {
  const clients = options.clients === 1 ? '1 client' : `${options.clients} clients`
  const pace = options.pauseMs ? ` at ${1000 / options.pauseMs} tokens a second` : ''
  const title = `Bridge over ${options.transport}, version ${options.version}, ${clients}${pace}, CPU per notification`
  return {
    section: 'ACP',
    sampling: { rounds: 2, warmups: 5, samples: options.clients === 1 ? 20 : 10 },
    options,
    prepare,
    rows: [{ title, unit: 'µs', subject: bridge, baselines: [sdk] }],
  }
}

async function prepare({ create, transport, version, clients, count, pauseMs }) {
  const { onRequest, onUpgrade } = await create(version === 1 ? () => createV1Agent(pauseMs) : createV2Agent)
  const server = createServer(onRequest).on('upgrade', onUpgrade).listen(0, '127.0.0.1')
  // While another contender is sampled these clients are idle, and a socket that closes as a prompt is sent ends the run.
  server.keepAliveTimeout = 0
  await once(server, 'listening')

  const readers = forkCompanion({
    file: import.meta.url,
    main: runClients,
    options: { transport, version, clients, count, port: server.address().port },
  })
  await once(readers, 'message')

  return {
    async sample() {
      const start = process.cpuUsage()
      readers.send('go')
      await once(readers, 'message')
      const { user, system } = process.cpuUsage(start)
      return (user + system) / (clients * count)
    },
  }
}

/** About what a model emits at a time. Clients count the `~`, which nothing else contains. */
const TEXT = '~ a few words, '
const INFO = { name: 'bench', version: '1' }

/** Sends as many chunks as the prompt says. */
async function sendChunks({ client, params: { sessionId, prompt } }, { messageId, pauseMs }) {
  const count = Number(prompt[0].text)
  for (let n = 1; n <= count; n++) {
    const content = { type: 'text', text: TEXT + n }
    const update = { sessionUpdate: 'agent_message_chunk', messageId, content }
    await client.notify('session/update', { sessionId, update })
    if (pauseMs) await sleep(pauseMs)
  }
}

function createV1Agent(pauseMs) {
  return v1
    .agent()
    .onRequest('initialize', () => ({ protocolVersion: 1 }))
    .onRequest('session/new', () => ({ sessionId: 'session-1' }))
    .onRequest('session/prompt', async (context) => {
      await sendChunks(context, { pauseMs })
      return { stopReason: 'end_turn' }
    })
}

function createV2Agent() {
  let turns = 0
  async function work(context, turn) {
    const { client, params } = context
    const send = (update) => client.notify('session/update', { sessionId: params.sessionId, update })
    await send({ sessionUpdate: 'user_message', messageId: `user-${turn}`, content: params.prompt })
    await send({ sessionUpdate: 'state_update', state: 'running' })
    await sendChunks(context, { messageId: `agent-${turn}` })
    await send({ sessionUpdate: 'state_update', state: 'idle', stopReason: 'end_turn' })
  }
  return v2
    .agent()
    .onRequest('initialize', () => ({ protocolVersion: 2, info: INFO, capabilities: { session: {} } }))
    .onRequest('session/new', () => ({ sessionId: 'session-1' }))
    .onRequest('session/prompt', (context) => {
      work(context, ++turns).catch(fail)
      return { messageId: `user-${turns}` }
    })
}

/** Default limits. Connections have no owner, so `maxAgentsPerOwner` does not apply. */
function createBridge(createAgent) {
  const bridge = createAcpBridge({
    connectAgent() {
      const toAgent = channel()
      const fromAgent = channel()
      createAgent().connect({ readable: toAgent.readable, writable: fromAgent.writable })
      return { readable: fromAgent.readable, writable: toAgent.writable }
    },
  })
  return {
    onRequest: toNodeHandler(bridge.handleRequest),
    onUpgrade: toNodeUpgradeHandler(bridge.handleUpgrade, new WebSocketServer({ noServer: true })),
  }
}

/** As cheap as the channel inside `AcpServer`. A `TransformStream` would add a cost to the bridge alone. */
function channel() {
  let controller
  let resume
  return {
    readable: new ReadableStream(
      {
        start(own) {
          controller = own
        },
        pull() {
          resume?.()
          resume = undefined
        },
      },
      { highWaterMark: 0 },
    ),
    writable: new WritableStream({
      write(message) {
        controller.enqueue(message)
        if (controller.desiredSize >= 0) return undefined
        return new Promise((resolve) => {
          resume = resolve
        })
      },
      close: () => controller.close(),
    }),
  }
}

async function createSdkServer(createAgent) {
  const node = await import('@agentclientprotocol/sdk/experimental/node')
  const { AcpServer } = await import('@agentclientprotocol/sdk/experimental/server')
  const server = new AcpServer({ createAgent })
  return {
    onRequest: node.createNodeHttpHandler(server),
    onUpgrade: node.createNodeWebSocketUpgradeHandler(server, new WebSocketServer({ noServer: true })),
  }
}

const encode = (message) => JSON.stringify({ jsonrpc: '2.0', ...message })
const NEW_SESSION = { id: 1, method: 'session/new', params: { cwd: '/', mcpServers: [] } }

/** Prompts on request and counts notifications. */
export async function runClients({ transport, version, clients, count, port }) {
  const MARK = '~'.charCodeAt(0)
  const connect = transport === 'HTTP' ? connectOverHttp : connectOverWebSocket
  // Like this package's client, it offers to resume a WebSocket, so the bridge adds a cursor to each frame.
  const params = { protocolVersion: version, info: INFO, _meta: { 'resumable-bus': { resume: 1 } } }
  let remaining = clients
  let isFirstTurn = true

  function onTurnEnd() {
    if (--remaining > 0) return
    remaining = clients
    isFirstTurn = false
    process.send('done')
  }

  async function startClient() {
    let seen = 0
    let text = ''
    const { sessionId, send } = await connect(port, { id: 0, method: 'initialize', params }, (bytes) => {
      if (isFirstTurn) text += bytes
      for (let at = bytes.indexOf(MARK); at !== -1; at = bytes.indexOf(MARK, at + 1)) seen++
      if (seen > count) fail(`${seen - count} notifications too many`)
      if (seen < count) return
      if (isFirstTurn) checkOrder(text)
      seen = 0
      onTurnEnd()
    })
    let id = 1
    const prompt = [{ type: 'text', text: `${count}` }]
    return async () => send({ id: ++id, method: 'session/prompt', params: { sessionId, prompt } })
  }

  function checkOrder(text) {
    const numbers = [...text.matchAll(/~ a few words, (\d+)"/g)].map(([, n]) => Number(n))
    const wrong = numbers.findIndex((n, index) => n !== index + 1)
    if (wrong !== -1 || numbers.length !== count)
      fail(`${numbers.length} notifications, the first wrong at ${wrong}`)
  }

  const prompts = []
  while (prompts.length < clients) prompts.push(await startClient())
  process.on('message', () => {
    for (const prompt of prompts) prompt().catch(({ message }) => fail(message))
  })
  process.send('ready')
}

/** Resolves with the first session ID in the events of this name. */
function sessionIdIn(emitter, event) {
  return new Promise((resolve) => {
    let text = ''
    emitter.on(event, function search(bytes) {
      text += bytes
      const found = /"sessionId":"([^"]+)"/.exec(text)
      if (!found) return
      emitter.off(event, search)
      resolve(found[1])
    })
  })
}

/** The delay lets a run that has finished exit first. */
const failOnClose = (emitter) =>
  emitter.on('close', () => setTimeout(() => fail('a client disconnected'), 1000))

async function connectOverWebSocket(port, initialize, onBytes) {
  const socket = failOnClose(new WebSocket(`ws://127.0.0.1:${port}/acp`))
  const send = (message) => socket.send(encode(message))
  await once(socket, 'open')
  send(initialize)
  await once(socket, 'message')
  send(NEW_SESSION)
  const sessionId = await sessionIdIn(socket, 'message')
  socket.on('message', onBytes)
  return { sessionId, send }
}

const httpAgent = new Agent({ keepAlive: true, maxSockets: Infinity })

async function connectOverHttp(port, initialize, onBytes) {
  async function send(method, headers, body) {
    const req = request({ port, host: '127.0.0.1', path: '/acp', method, headers, agent: httpAgent })
    const [response] = await once(req.end(body), 'response')
    if (response.statusCode >= 300) fail(`${method} returned ${response.statusCode}`)
    return response
  }
  const post = async (headers, message) =>
    (await send('POST', { ...headers, 'content-type': 'application/json' }, encode(message))).resume()
  const open = async (headers) => failOnClose(await send('GET', { ...headers, accept: 'text/event-stream' }))

  const connection = { 'acp-connection-id': (await post({}, initialize)).headers['acp-connection-id'] }
  const created = sessionIdIn(await open(connection), 'data')
  await post(connection, NEW_SESSION)
  const sessionId = await created
  const headers = { ...connection, 'acp-session-id': sessionId }
  const stream = await open(headers)
  stream.on('data', onBytes)
  return { sessionId, send: (message) => post(headers, message) }
}
