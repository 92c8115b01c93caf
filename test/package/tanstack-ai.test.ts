/** The `StreamDurability` adapter of docs/integrations/ai-sdk.md, with TanStack AI's own server functions and client. */

import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { StreamChunk, StreamDurability } from '@tanstack/ai'
import { ChatClient, fetchServerSentEvents } from '@tanstack/ai-client'
import { transform } from 'esbuild'
import { beforeAll, expect, test } from 'vitest'
import type { BusRegistry, EventBus } from '../../src/index.ts'
import { cuttingProxy, serveFetch, wordsOf } from '../support/fetch/server.ts'
import { until } from '../support/until.ts'
import { link, ROOT, usePackedProject } from './support/project.ts'
import { fencesOf } from './support/readme.ts'

const PAGE = 'docs/integrations/ai-sdk.md'
const project = usePackedProject()
let recipe: {
  runs: BusRegistry
  busDurability(bus: EventBus, offset: string | null): StreamDurability
  respond(request: Request, userId: string, start: () => AsyncIterable<StreamChunk>): Response
}

beforeAll(async () => {
  await link(project(), '@tanstack/ai')
  const fences = fencesOf(PAGE, await readFile(join(ROOT, PAGE), 'utf8'))
  const source = fences.find(({ text }) => text.includes('function busDurability'))?.text ?? ''
  const file = join(project().directory, 'durability.mjs')
  await writeFile(file, (await transform(source, { loader: 'ts' })).code)
  recipe = await import(file)
})

/** A chat whose model waits after its first word until `finish` is called, and then sends the rest at once. */
async function startChat(words: string[]) {
  let finish = () => {}
  const finished = new Promise<void>((resolve) => {
    finish = resolve
  })
  const runIds: string[] = []
  async function* model(runId: string) {
    runIds.push(runId)
    const run = { threadId: 'chat-1', runId }
    yield { type: 'RUN_STARTED', ...run }
    yield { type: 'TEXT_MESSAGE_START', messageId: 'm', role: 'assistant' }
    for (const delta of words) {
      yield { type: 'TEXT_MESSAGE_CONTENT', messageId: 'm', delta }
      await finished
    }
    yield { type: 'TEXT_MESSAGE_END', messageId: 'm' }
    yield { type: 'RUN_FINISHED', ...run }
  }
  const port = await serveFetch((request) => {
    const start = () => model(`${request.headers.get('x-run-id')}`) as AsyncIterable<StreamChunk>
    return recipe.respond(request, request.headers.get('x-user') ?? 'ada', start)
  })
  const path = await cuttingProxy(port, 20_000)
  const connection = fetchServerSentEvents(path.proxy.url, { reconnect: { initialDelayMs: 1 } })
  const client = new ChatClient({ connection, threadId: 'chat-1' })
  const sent = client.sendMessage('hello')
  const text = () => {
    const [part] = client.getMessages()[1]?.parts ?? []
    return part?.type === 'text' ? part.content : ''
  }
  await until(() => text() === words[0])
  const runId = runIds[0] as string
  const bus = recipe.runs.get(JSON.stringify(['ada', runId]))
  const disconnect = async () => {
    path.proxy.cut()
    await until(() => bus.stats().subscribers.length === 1)
  }
  return { path, connection, client, sent, text, finish, disconnect, runIds, runId, bus }
}

test('a reconnected client gets a burst of 1,000 chunks', async () => {
  const words = wordsOf(1001)
  const chat = await startChat(words)
  await chat.disconnect()
  chat.finish()
  await chat.sent
  expect(chat.text()).toBe(words.join(''))
  expect(chat.client.getError()).toBeUndefined()
})

test('a run is exact through disconnects in the middle of chunks, and starts once', async () => {
  const words = wordsOf(1001)
  const chat = await startChat(words)
  Object.assign(chat.path, { isCutting: true, places: ['anywhere'], ways: ['reset', 'end'] })
  chat.path.proxy.cut()
  chat.finish()
  await chat.sent
  expect(chat.text()).toBe(words.join(''))
  expect(chat.path.proxy.cuts).toBeGreaterThan(5)
  expect(chat.runIds).toHaveLength(1)
})

test('a client that needs chunks that are gone gets an error', async () => {
  const chat = await startChat(wordsOf(8100))
  chat.path.proxy.silence()
  chat.finish()
  await until(() => chat.bus.ended)
  chat.path.proxy.cut()
  await chat.sent
  expect(chat.client.getError()?.message).toBe('The run can no longer be resumed')
  expect(chat.text()).toBe(wordsOf(1)[0])
})

test('a client that leaves a quiet run is unsubscribed', async () => {
  const chat = await startChat(wordsOf(2))
  await chat.disconnect()
  chat.client.stop()
  await expect.poll(() => chat.bus.stats().subscribers, { timeout: 10_000 }).toEqual([])
  chat.finish()
})

test('a snapshot of an unfinished run has its chunks so far', async () => {
  const chat = await startChat(['only'])
  const entries = await recipe.busDurability(chat.bus, null).snapshot()
  expect(entries).toHaveLength(chat.bus.lastEventId)
  expect(entries.at(-1)?.chunk).toMatchObject({ delta: 'only' })
  chat.finish()
  await chat.sent
})

test('only its user can join a run, and nobody can start it again', async () => {
  const words = wordsOf(3)
  const chat = await startChat(words)
  chat.finish()
  await chat.sent
  const deltas = []
  for await (const chunk of chat.connection.joinRun(chat.runId)) {
    if (chunk.type === 'TEXT_MESSAGE_CONTENT') deltas.push(chunk.delta)
  }
  expect(deltas).toEqual(words)

  const url = `${chat.path.proxy.url}?runId=${chat.runId}`
  expect((await fetch(`${url}&offset=-1`, { headers: { 'x-user': 'eve' } })).status).toBe(404)
  expect((await fetch(url, { method: 'POST' })).status).toBe(409)
})
