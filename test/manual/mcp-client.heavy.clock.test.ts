/** The client of docs/integrations/mcp.md, as printed, on both versions of the SDK. */

import { readFileSync } from 'node:fs'
import * as sdk2 from '@modelcontextprotocol/client'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { McpServer, WebStandardStreamableHTTPServerTransport } from '@modelcontextprotocol/server'
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { createEventStore } from '../../src/integrations/mcp/index.ts'
import { passWithTurns } from '../support/clock.ts'
import { evaluate, recipeFile } from '../support/manual/printed.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] }))
afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

const page = readFileSync(new URL('../../docs/integrations/mcp.md', import.meta.url), 'utf8')
const timeout = Number(/\btimeout: ([\d_]+)/.exec(page)?.[1]?.replaceAll('_', ''))
const RESULT = { content: [{ type: 'text' as const, text: 'the result' }] }

interface AnyClient {
  onclose(): void
  close(): Promise<void>
  readResource(params: object): Promise<unknown>
  fallbackNotificationHandler(): void
  callTool(...args: unknown[]): Promise<unknown>
}

describe.each([
  ['1.x', { Client, StreamableHTTPClientTransport }, [undefined, { timeout }]],
  ['2.x', sdk2, [{ timeout }]],
])('on SDK %s, the client', (_, sdk, callOptions) => {
  async function start() {
    const server = new McpServer({ name: 'test', version: '1' })
    server.registerTool(
      'work',
      {},
      () => new Promise<typeof RESULT>((resolve) => setTimeout(resolve, 3000, RESULT)),
    )
    server.registerTool('hang', {}, () => new Promise<never>(() => {}))
    const transport = new WebStandardStreamableHTTPServerTransport({
      sessionIdGenerator: () => 'one',
      eventStore: createEventStore(),
    })
    await server.connect(transport)
    onTestFinished(() => server.close())

    let path = new AbortController()
    const faults = { keepsDeadStream: false }
    const serve: typeof fetch = async (url, init) => {
      if (faults.keepsDeadStream && init?.method === 'GET' && !new Headers(init.headers).has('last-event-id'))
        return new Response(null, { status: 409 })
      const response = await transport.handleRequest(new Request(url, init))
      return new Response(
        response.body?.pipeThrough(new TransformStream(), { signal: path.signal }),
        response,
      )
    }
    const network = vi.spyOn(globalThis, 'fetch').mockImplementation(serve)
    /** Without a status, connections are refused. */
    async function outage(ms: number, status?: number) {
      if (status) network.mockImplementation(async () => new Response(null, { status }))
      else network.mockRejectedValue(new TypeError('fetch failed'))
      path.abort(new TypeError('terminated'))
      await passWithTurns(ms)
      path = new AbortController()
      network.mockImplementation(serve)
    }

    const client = await evaluate<{ connect(): Promise<AnyClient> }>(recipeFile('mcp-client.ts'), {
      '@modelcontextprotocol/sdk/client/index.js': sdk,
      '@modelcontextprotocol/sdk/client/streamableHttp.js': sdk,
    }).connect()
    client.onclose = vi.fn()
    onTestFinished(() => client.close())
    await passWithTurns(0)
    return { client, server, faults, outage }
  }

  test.each([undefined, 502])('gets its result after nearly nine minutes (status %s)', async (status) => {
    const { client, outage } = await start()
    const result = client.callTool({ name: 'work' }, ...callOptions).catch((error) => error)
    await passWithTurns(0)
    await outage(0.95 * 540_000, status)
    await passWithTurns(100_000)
    expect(await result).toEqual(RESULT)
    expect(client.onclose).not.toHaveBeenCalled()
  })

  test("closes if only a call's stream resumes", async () => {
    const { client, faults, outage } = await start()
    client.callTool({ name: 'hang' }, ...callOptions).catch(() => {})
    await passWithTurns(0)
    faults.keepsDeadStream = true
    await outage(1000)
    await passWithTurns(600_000)
    expect(client.onclose).toHaveBeenCalledOnce()
  })

  test.each([
    ['failed', (client: AnyClient) => client.readResource({ uri: 'file:///missing' })],
    ['canceled', (client: AnyClient) => client.callTool({ name: 'hang' })],
  ])('stays open when the SDK gives up on the stream of a %s call', async (_, call) => {
    const { client, server, outage } = await start()
    client.fallbackNotificationHandler = vi.fn()
    const notify = () =>
      server.server.notification({ method: 'notifications/example' }).then(() => passWithTurns(1000))
    const failure = call(client).catch((error) => error)
    await passWithTurns(0)
    await passWithTurns(70_000)
    expect(await failure).toBeInstanceOf(Error)
    for (const healthyMs of [10_000, 600_000]) {
      await notify() // so that the notification stream resumes with an ID
      await outage(1000)
      await passWithTurns(healthyMs)
    }
    expect(client.onclose).not.toHaveBeenCalled()
    await notify()
    expect(client.fallbackNotificationHandler).toHaveBeenCalledTimes(3)
    await outage(600_000)
    expect(client.onclose).toHaveBeenCalledOnce()
  })

  test.each([
    ['its last retry', 600_000, undefined],
    ['its last 409', 600_000, 409],
    ['a 404', 1000, 404],
    ['a 400', 1000, 400],
  ])('closes once after %s', async (_, ms, status) => {
    const { client, outage } = await start()
    const result = client.callTool({ name: 'work' }, ...callOptions).catch((error) => error)
    await passWithTurns(0)
    await outage(ms, status)
    expect(client.onclose).toHaveBeenCalledOnce()
    await passWithTurns(600_000)
    expect(client.onclose).toHaveBeenCalledOnce()
    expect(await result).toBeInstanceOf(Error)
  })
})
