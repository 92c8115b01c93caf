import { EventType, HttpAgent } from '@ag-ui/client'
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { createMcpHandler, McpServer } from '@modelcontextprotocol/server'
import { ChatClient, fetchServerSentEvents } from '@tanstack/ai-client'
import {
  createUIMessageStream,
  createUIMessageStreamResponse,
  DefaultChatTransport,
  readUIMessageStream,
} from 'ai'
import OpenAI from 'openai'
import { expect, onTestFinished, test, vi } from 'vitest'
import { askUntilCut, cutPath, wordsOf } from '../../support/fetch/server.ts'
import { streamOf } from '../../support/fetch/wire.ts'
import { cutsOf } from '../../support/network/chaos-scene.ts'

/** Each client is asked again until its answers were cut so often. `CHAOS_CUTS` says how often, and prints what came of it. */
const CUTS = cutsOf(10)

vi.setConfig({ testTimeout: 60_000 + CUTS * 5000 })

const WORDS = wordsOf(400)
const TEXT = WORDS.join('')

/** An event stream of these payloads. */
function events(payloads: Iterable<unknown>): Response {
  const blocks = Array.from(payloads, (data) =>
    typeof data === 'string' ? `data: ${data}\n\n` : `data: ${JSON.stringify(data)}\n\n`,
  )
  return new Response(streamOf(blocks), { headers: { 'content-type': 'text/event-stream' } })
}

test('openai, with maxRetries: 0', async () => {
  const chunk = (content: string) => ({
    id: '1',
    object: 'chat.completion.chunk',
    choices: [{ index: 0, delta: { content } }],
  })
  const path = await cutPath(() => events([...WORDS.map(chunk), '[DONE]']), 3000)
  const openai = new OpenAI({ apiKey: 'none', baseURL: `${path.url}v1`, maxRetries: 0, fetch: path.client })
  const ask = async () => {
    const stream = await openai.chat.completions.create({
      model: 'any',
      messages: [{ role: 'user', content: 'hello' }],
      stream: true,
    })
    let text = ''
    for await (const { choices } of stream) text += choices[0]?.delta.content ?? ''
    expect(text).toBe(TEXT)
  }
  await askUntilCut(path, CUTS, ask, () => path.runs)
})

test('the DefaultChatTransport of the AI SDK', async () => {
  const path = await cutPath(
    () => {
      const stream = createUIMessageStream({
        execute({ writer }) {
          writer.write({ type: 'text-start', id: 't' })
          for (const delta of WORDS) writer.write({ type: 'text-delta', id: 't', delta })
          writer.write({ type: 'text-end', id: 't' })
        },
      })
      return createUIMessageStreamResponse({ stream })
    },
    3000,
    2,
  )
  const transport = new DefaultChatTransport({ api: `${path.url}chat`, fetch: path.client })
  const ask = async () => {
    const stream = await transport.sendMessages({
      trigger: 'submit-message',
      chatId: 'c',
      messageId: undefined,
      messages: [{ id: 'm', role: 'user', parts: [{ type: 'text', text: 'hello' }] }],
      abortSignal: undefined,
    })
    let last: unknown
    for await (const message of readUIMessageStream({ stream })) last = message.parts.at(-1)
    expect(last).toMatchObject({ type: 'text', text: TEXT, state: 'done' })
  }
  await askUntilCut(path, CUTS, ask, () => path.runs)
})

test('@ag-ui/client', async () => {
  const path = await cutPath(
    async (request) => {
      const { threadId, runId } = (await request.json()) as { threadId: string; runId: string }
      const message = { messageId: 'm' }
      return events([
        { type: EventType.RUN_STARTED, threadId, runId },
        { type: EventType.TEXT_MESSAGE_START, ...message, role: 'assistant' },
        ...WORDS.map((delta) => ({ type: EventType.TEXT_MESSAGE_CONTENT, ...message, delta })),
        { type: EventType.TEXT_MESSAGE_END, ...message },
        { type: EventType.RUN_FINISHED, threadId, runId },
      ])
    },
    3000,
    3,
  )
  const ask = async () => {
    const agent = new HttpAgent({ url: `${path.url}agent`, fetch: path.client })
    agent.addMessage({ id: 'u', role: 'user', content: 'hello' })
    const { newMessages } = await agent.runAgent()
    expect(newMessages).toMatchObject([{ role: 'assistant', content: TEXT }])
  }
  await askUntilCut(path, CUTS, ask, () => path.runs)
})

test('@tanstack/ai-client', async () => {
  const path = await cutPath(
    async (request) => {
      const { threadId = 't', runId = 'r' } = (await request.json()) as { threadId?: string; runId?: string }
      const message = { messageId: 'm' }
      return events([
        { type: 'RUN_STARTED', threadId, runId },
        { type: 'TEXT_MESSAGE_START', ...message, role: 'assistant' },
        ...WORDS.map((delta) => ({ type: 'TEXT_MESSAGE_CONTENT', ...message, delta })),
        { type: 'TEXT_MESSAGE_END', ...message },
        { type: 'RUN_FINISHED', threadId, runId },
      ])
    },
    3000,
    4,
  )
  const connection = fetchServerSentEvents(`${path.url}chat`, { fetchClient: path.client })
  const ask = async () => {
    const chat = new ChatClient({ connection, threadId: 'chat-1' })
    await chat.sendMessage('hello')
    expect(chat.getMessages().at(-1)).toMatchObject({
      role: 'assistant',
      parts: [{ type: 'text', content: TEXT }],
    })
  }
  await askUntilCut(path, CUTS, ask, () => path.runs)
})

test('@modelcontextprotocol/client, with protocol 2026-07-28', async () => {
  let calls = 0
  const mcp = createMcpHandler(() => {
    const server = new McpServer({ name: 'test', version: '1' })
    server.registerTool('count', { description: 'Counts to 200.' }, async (context) => {
      calls++
      const progressToken = context.mcpReq._meta?.progressToken
      for (let progress = 1; progress <= 200; progress++) {
        if (progressToken !== undefined) {
          await context.mcpReq.notify({
            method: 'notifications/progress',
            params: { progressToken, progress },
          })
        }
      }
      return { content: [{ type: 'text', text: 'counted' }] }
    })
    return server
  })
  const path = await cutPath((request) => mcp.fetch(request), 3000, 5)
  const client = new Client(
    { name: 'test', version: '1' },
    { versionNegotiation: { mode: { pin: '2026-07-28' } } },
  )
  await client.connect(new StreamableHTTPClientTransport(new URL(`${path.url}mcp`), { fetch: path.client }))
  onTestFinished(() => client.close())
  const ask = async () => {
    const told: number[] = []
    const result = await client.callTool(
      { name: 'count', arguments: {} },
      { onprogress: ({ progress }) => void told.push(progress) },
    )
    expect(result.content).toEqual([{ type: 'text', text: 'counted' }])
    expect(told).toEqual(Array.from({ length: 200 }, (_, index) => index + 1))
  }
  await askUntilCut(path, CUTS, ask, () => calls)
})

test('a cancelled call of @modelcontextprotocol/client reaches the tool', async () => {
  let signal: AbortSignal | undefined
  const mcp = createMcpHandler(() => {
    const server = new McpServer({ name: 'test', version: '1' })
    server.registerTool('wait', {}, async (context) => {
      signal = context.mcpReq.signal
      await new Promise((resolve) => signal?.addEventListener('abort', resolve))
      return { content: [] }
    })
    return server
  })
  const path = await cutPath((request) => mcp.fetch(request), 3000)
  const client = new Client(
    { name: 'test', version: '1' },
    { versionNegotiation: { mode: { pin: '2026-07-28' } } },
  )
  await client.connect(new StreamableHTTPClientTransport(new URL(`${path.url}mcp`), { fetch: path.client }))
  onTestFinished(() => client.close())
  const abort = new AbortController()
  const call = client.callTool({ name: 'wait', arguments: {} }, { signal: abort.signal })
  await expect.poll(() => signal).toBeDefined()
  abort.abort()
  await expect(call).rejects.toThrow()
  await expect.poll(() => signal?.aborted).toBe(true)
})
