import { type ClientApp, client } from '@agentclientprotocol/sdk'
import { createHttpStream } from '@agentclientprotocol/sdk/experimental/http-client'
import { createNodeHttpHandler } from '@agentclientprotocol/sdk/experimental/node'
import { AcpServer } from '@agentclientprotocol/sdk/experimental/server'
import { describe, expect, it, onTestFinished } from 'vitest'
import { createAcpBridge, createAcpHttpStream } from '../../../../src/integrations/acp/index.ts'
import { toNodeHandler } from '../../../../src/server/node/index.ts'
import { connected, type Message, scriptedAgent } from '../../../support/acp/agent.ts'
import { scene } from '../../../support/acp/bridge.ts'
import { serve } from '../../../support/http/server.ts'
import { until } from '../../../support/until.ts'

/** The bridge over real HTTP. */
async function ours(): Promise<string> {
  const bridge = createAcpBridge({ connectAgent: () => connected(scriptedAgent()) })
  onTestFinished(() => bridge.close())
  const server = await serve(toNodeHandler(bridge.handleRequest), { readsBody: true })
  return server.url('/acp')
}

/** The SDK's own server over real HTTP. */
async function theirs(): Promise<string> {
  const acp = new AcpServer({ agent: scriptedAgent() })
  onTestFinished(() => acp.close())
  const handler = createNodeHttpHandler(acp)
  const server = await serve(
    (req, res) => {
      handler(req, res)
      return new Promise((resolve) => res.once('close', resolve))
    },
    { readsBody: true },
  )
  return server.url('/acp')
}

interface Recorder {
  readonly app: ClientApp
  readonly log: Message[]
}

/** A client app that records what it receives, in order. */
function recording(): Recorder {
  const log: Message[] = []
  const app = client()
    .onNotification('session/update', ({ params }) => {
      const { sessionId, update } = params as Message
      log.push(`${sessionId} ${update.content.text}`)
    })
    .onRequest('session/request_permission', ({ params }) => {
      log.push(['permission', params])
      return { outcome: { outcome: 'selected', optionId: 'yes' } }
    })
  return { app, log }
}

const prompt = (sessionId: string, text: string) => ({
  sessionId,
  prompt: [{ type: 'text' as const, text }],
})

/** One of everything that clients do. Returns what the client received. */
async function script(stream: Message): Promise<Message[]> {
  const { app, log } = recording()
  const connection = app.connect(stream)
  const { agent } = connection
  log.push(await agent.request('initialize', { protocolVersion: 1, clientCapabilities: {} }))
  const { sessionId } = await agent.request('session/new', { cwd: '/', mcpServers: [] })
  log.push(await agent.request('session/prompt', prompt(sessionId, '20')))
  log.push(await agent.request('session/prompt', prompt(sessionId, '0')))
  const load = { sessionId: 'earlier', cwd: '/', mcpServers: [] }
  const loaded = agent.request('session/load', load)
  // The response and the updates arrive on different streams.
  await Promise.all([loaded, until(() => log.includes('earlier old 2'), 'what was loaded')])
  const waiting = agent.request('session/prompt', prompt('earlier', 'wait'))
  await until(() => log.includes('earlier waiting'), 'the turn to begin')
  await agent.notify('session/cancel', { sessionId: 'earlier' })
  log.push(await waiting)
  log.push(await agent.request('session/close', { sessionId }))
  connection.close()
  await stream.writable.close()
  return log
}

describe('the official client', () => {
  it('receives the same from the bridge as from the official server, in the same order', async () => {
    const expected = await script(createHttpStream(await theirs()))
    expect(expected).toContain('session-1 chunk 20')
    expect(await script(createHttpStream(await ours()))).toEqual(expected)
  })
})

describe('the client stream', () => {
  it('receives the same from either server', async () => {
    const expected = await script(createHttpStream(await theirs()))
    expect(await script(createAcpHttpStream(await ours()))).toEqual(expected)
    expect(await script(createAcpHttpStream(await theirs()))).toEqual(expected)
  })
})

/** The official client. Each function in `ends` cleanly ends one session stream, as some proxies do with idle streams. */
async function endable() {
  const found = scene()
  const ends: (() => void)[] = []
  const fetch = async (url: unknown, init: RequestInit = {}) => {
    const response = await found.bridge.handleRequest(new Request(url as string, init))
    const isSession = new Headers(init.headers).has('acp-session-id')
    if (init.method !== 'GET' || !isSession || !response.body) return response
    const reader = response.body.getReader()
    ends.push(() => void reader.cancel())
    const body = new ReadableStream(
      {
        async pull(controller) {
          const { done, value } = await reader.read()
          if (done) controller.close()
          else controller.enqueue(value)
        },
      },
      { highWaterMark: 0 },
    )
    return new Response(body, response)
  }
  const stream = createHttpStream('http://host/acp', { fetch: fetch as typeof globalThis.fetch })
  const writer = stream.writable.getWriter()
  const read: Message[] = []
  const reader = stream.readable.getReader()
  void (async () => {
    for (let one = await reader.read(); !one.done; one = await reader.read()) read.push(one.value)
  })()
  const send = (message: Message) => writer.write({ jsonrpc: '2.0', ...message })
  await send({ id: 0, method: 'initialize', params: { protocolVersion: 1 } })
  await send({ id: 1, method: 'session/new', params: {} })
  await until(() => ends.length === 1)
  return { found, read, send, ends, agent: found.agents[0], close: () => writer.close() }
}

describe('the official client, when a proxy ends the stream of its session', () => {
  it('loses nothing: its next GET resumes after the last message sent', async () => {
    const { found, read, send, ends, agent, close } = await endable()
    const texts = () => read.flatMap(({ params }) => params?.update?.content?.text ?? [])
    const expected: string[] = []
    for (let round = 1; round <= 5; round++) {
      for (const word of ['open', 'shut']) {
        expected.push(`${word} ${round}`)
        agent?.chunk('s1', `${word} ${round}`)
        if (word === 'shut') continue
        await until(() => texts().length === expected.length)
        ends.at(-1)?.()
        await until(() => found.bridge.stats().streams === 1)
      }
      // It opens the stream again when it sends something.
      await send({ method: 'session/cancel', params: { sessionId: 's1' } })
      await until(() => texts().length === expected.length)
    }
    expect(texts()).toEqual(expected)
    expect(ends).toHaveLength(6)
    await close()
  })
})
