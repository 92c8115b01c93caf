/** Time per notification from an agent to HTTP clients. Each client has its own connection, agent and session, and all prompt at once. */

import { once } from 'node:events'
import { Agent, createServer, request } from 'node:http'
import { agent as sdkAgent } from '@agentclientprotocol/sdk'
import { createAcpBridge } from '../dist/acp.js'
import { toNodeHandler } from '../dist/node.js'
import { fail, forkCompanion } from './harness/tools.mjs'

const bridge = { name: 'Bridge', create: createBridge }
const sdk = { name: 'SDK `AcpServer`', create: createSdkServer }

export default [
  {
    section: 'ACP',
    sampling: { rounds: 3, warmups: 6, samples: 6 },
    options: { clients: 1, count: 5000 },
    prepare,
    rows: [
      {
        title: 'Bridge over HTTP, 1 client, per notification',
        unit: 'µs',
        subject: bridge,
        baselines: [sdk],
      },
    ],
  },
  {
    section: 'ACP',
    sampling: { rounds: 2, warmups: 3, samples: 6 },
    options: { clients: 100, count: 200 },
    prepare,
    rows: [{ title: '… 100 clients', unit: 'µs', subject: bridge, baselines: [sdk] }],
  },
]

async function prepare({ create, clients, count }) {
  const server = createServer(await create()).listen(0, '127.0.0.1')
  // While another contender is sampled these clients are idle, and a socket that closes as a prompt is sent ends the run.
  server.keepAliveTimeout = 0
  await once(server, 'listening')

  const readers = forkCompanion({
    file: import.meta.url,
    main: runClients,
    options: { clients, count, port: server.address().port },
  })
  await once(readers, 'message')

  return {
    async sample() {
      const start = performance.now()
      readers.send('go')
      await once(readers, 'message')
      return ((performance.now() - start) * 1000) / (clients * count)
    },
  }
}

/** One `~` each, which the clients count: nothing else on the wire has one. About what a model says at a time. */
const TEXT = '~ a few words, '

function createAgent() {
  let sessions = 0
  return sdkAgent()
    .onRequest('initialize', () => ({ protocolVersion: 1 }))
    .onRequest('session/new', () => ({ sessionId: `session-${++sessions}` }))
    .onRequest('session/prompt', async ({ client, params: { sessionId, prompt } }) => {
      const count = Number(prompt[0].text)
      for (let n = 1; n <= count; n++) {
        const content = { type: 'text', text: TEXT + n }
        const update = { sessionUpdate: 'agent_message_chunk', content }
        await client.notify('session/update', { sessionId, update })
      }
      return { stopReason: 'end_turn' }
    })
}

/** Default limits. Connections have no owner, so `maxAgentsPerOwner` does not apply. */
function createBridge() {
  const bridge = createAcpBridge({
    connectAgent() {
      const toAgent = channel()
      const fromAgent = channel()
      createAgent().connect({ readable: toAgent.readable, writable: fromAgent.writable })
      return { readable: fromAgent.readable, writable: toAgent.writable }
    },
  })
  return toNodeHandler(bridge.handleRequest)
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

async function createSdkServer() {
  const { createNodeHttpHandler } = await import('@agentclientprotocol/sdk/experimental/node')
  const { AcpServer } = await import('@agentclientprotocol/sdk/experimental/server')
  return createNodeHttpHandler(new AcpServer({ createAgent }))
}

/** Prompts on request and counts notifications. */
export async function runClients({ clients, count, port }) {
  const MARK = '~'.charCodeAt(0)
  const JSON_RPC = { jsonrpc: '2.0' }
  const agent = new Agent({ keepAlive: true, maxSockets: Infinity })

  /** Resolves with the response headers. */
  function send(method, headers, body) {
    return new Promise((resolve, reject) => {
      const req = request({ port, host: '127.0.0.1', path: '/acp', method, headers, agent }, (response) => {
        if (response.statusCode >= 300) fail(`${method} returned ${response.statusCode}`)
        resolve(response)
      })
      req.on('error', reject)
      req.end(body)
    })
  }

  async function post(headers, message) {
    const body = JSON.stringify({ ...JSON_RPC, ...message })
    const response = await send('POST', { ...headers, 'content-type': 'application/json' }, body)
    response.resume()
    return response
  }

  async function open(headers) {
    const response = await send('GET', { ...headers, accept: 'text/event-stream' })
    response.on('close', () => setTimeout(() => fail('a stream disconnected'), 1000))
    return response
  }

  const textIn = (stream, pattern) =>
    new Promise((resolve) => {
      let text = ''
      stream.on('data', (bytes) => {
        text += bytes
        const found = pattern.exec(text)
        if (found) resolve(found[1])
      })
    })

  let left = clients
  let turns = 0

  /** A whole turn has come. */
  function turnOver() {
    if (--left > 0) return
    left = clients
    turns++
    process.send('done')
  }

  async function begin() {
    const initialize = { id: 0, method: 'initialize', params: { protocolVersion: 1 } }
    const connection = { 'acp-connection-id': (await post({}, initialize)).headers['acp-connection-id'] }
    const own = await open(connection)
    const named = textIn(own, /"sessionId":"([^"]+)"/)
    await post(connection, { id: 1, method: 'session/new', params: { cwd: '/', mcpServers: [] } })
    const sessionId = await named
    const headers = { ...connection, 'acp-session-id': sessionId }

    let seen = 0
    let text = ''
    const stream = await open(headers)
    stream.on('data', (bytes) => {
      if (turns === 0) text += bytes
      for (let at = bytes.indexOf(MARK); at !== -1; at = bytes.indexOf(MARK, at + 1)) seen++
      if (seen > count) fail(`${seen - count} notifications too many`)
      if (seen < count) return
      if (turns === 0) check(text)
      seen = 0
      turnOver()
    })

    let id = 1
    return () =>
      post(headers, {
        id: ++id,
        method: 'session/prompt',
        params: { sessionId, prompt: [{ type: 'text', text: `${count}` }] },
      })
  }

  /** The first turn: each notification once and in order. */
  function check(text) {
    const numbers = [...text.matchAll(/^data: .*~ a few words, (\d+)"/gm)].map(([, n]) => Number(n))
    const wrong = numbers.findIndex((n, index) => n !== index + 1)
    if (wrong !== -1 || numbers.length !== count)
      fail(`${numbers.length} notifications, the first wrong at ${wrong}`)
  }

  const prompts = []
  while (prompts.length < clients) prompts.push(await begin())
  process.on('message', () => {
    for (const prompt of prompts) prompt().catch(({ message }) => fail(message))
  })
  process.send('ready')
}
