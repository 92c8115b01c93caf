/** What an AI SDK chat shows after each failure in the middle of a response. Both libraries use Redis. */
import { randomUUID } from 'node:crypto'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { AbstractChat, createUIMessageStream, createUIMessageStreamResponse, DefaultChatTransport } from 'ai'
import { createClient } from 'redis'
import { createResumableStreamContext } from 'resumable-stream/generic'
import { resumable, resumingFetch } from '../../dist/fetch.js'
import { toNodeHandler } from '../../dist/node.js'
import { createRedisBus } from '../../dist/redis.js'
import { startOwnRedis } from '../harness/redis-server.mjs'
import { startHttpProxy } from './proxies.mjs'
import { forkServer, listen, PATIENCE_S, secondsUntil, until } from './support.mjs'

const TOKENS = Array.from({ length: 60 }, (_, index) => `${index} `)
const TOKEN_MS = 100
/** The failure comes once a page shows this much. */
const BEGINNING = TOKENS.slice(0, 10).join('')

export const libraries = {
  'resumable-bus': {
    createFetch: () => resumingFetch({ onAbort: 'detach', assumeResumable: true }),
    serve(client) {
      const chat = resumable(() => respond(), {
        open: (id) => createRedisBus({ client, key: `run:${id}`, ttlMs: 600_000 }),
        ownerOf: () => 'user',
        nameOf: async (request) => (await request.json()).id,
      })
      return { send: chat, join: (request, id) => chat.replay(request, id) }
    },
  },
  'resumable-stream': {
    createFetch: () => fetch,
    async serve(client) {
      const [publisher, subscriber] = await Promise.all([client.connect(), client.duplicate().connect()])
      const context = createResumableStreamContext({ waitUntil: null, publisher, subscriber })
      return {
        async send(request) {
          const { id } = await request.json()
          return respond(({ stream }) => context.createNewResumableStream(id, () => stream))
        },
        async join(_request, id) {
          const stream = await context.resumeExistingStream(id)
          if (!stream) return new Response(null, { status: 204 })
          const headers = { 'content-type': 'text/event-stream' }
          return new Response(stream.pipeThrough(new TextEncoderStream()), { headers })
        },
      }
    },
  },
}

export const scenarios = {
  'Page closed, and reopened a second later': reopen,
  'Connection reset': (name) => interrupt(name, 'reset'),
  'Proxy ends the response early': (name) => interrupt(name, 'endResponses'),
  'Writing process killed, read from another': killWriter,
}

async function reopen(name) {
  const { url } = await sharedServer(name)
  const first = await ask(name, url)
  await first.stop()
  await sleep(1000)
  const second = openChat(name, url, first.id)
  second.resumeStream()
  return outcomeOf(second)
}

async function interrupt(name, failure) {
  const proxy = await startHttpProxy((await sharedServer(name)).port)
  const chat = await ask(name, proxy.url)
  proxy[failure]()
  return outcomeOf(chat)
}

async function killWriter(name) {
  const [writer, other] = await Promise.all([startServer(name), sharedServer(name)])
  const reader = openChat(name, other.url, (await ask(name, writer.url)).id)
  reader.resumeStream()
  await until(() => textOf(reader).startsWith(BEGINNING))
  writer.child.kill('SIGKILL')
  return outcomeOf(reader)
}

async function outcomeOf(chat) {
  await until(() => textOf(chat) !== '')
  const seconds = await secondsUntil(() => chat.status === 'ready' || chat.status === 'error')
  if (seconds === undefined) return `Still \`${chat.status}\` after ${PATIENCE_S} s`
  if (chat.status === 'ready' && textOf(chat) === TOKENS.join('')) return 'Complete'
  const code = chat.error?.code ? ` (\`${chat.error.code}\` after ${Math.round(seconds)} s)` : ''
  return `Truncated, with status \`${chat.status}\`${code}`
}

/** Sends a question, and waits for the beginning of the response. */
async function ask(name, url) {
  const chat = openChat(name, url, randomUUID())
  chat.sendMessage({ text: 'Count' })
  await until(() => textOf(chat).startsWith(BEGINNING))
  return chat
}

/** The class behind `useChat`, with plain state in place of React's. */
function openChat(name, url, id) {
  const transport = new DefaultChatTransport({ api: `${url}/chat`, fetch: libraries[name].createFetch() })
  const state = {
    status: 'ready',
    messages: [],
    pushMessage: (message) => state.messages.push(message),
    popMessage: () => state.messages.pop(),
    replaceMessage: (index, message) => state.messages.splice(index, 1, message),
    snapshot: (value) => structuredClone(value),
  }
  return new AbstractChat({ id, transport, state })
}

function textOf({ messages }) {
  const parts = messages.filter(({ role }) => role === 'assistant').flatMap(({ parts }) => parts)
  return parts.map(({ text = '' }) => text).join('')
}

let redis
const sharedServers = new Map()

function sharedServer(name) {
  if (!sharedServers.has(name)) sharedServers.set(name, startServer(name))
  return sharedServers.get(name)
}

async function startServer(name) {
  redis ??= startOwnRedis()
  const server = await forkServer(import.meta.url, chatServer, { name, url: await redis })
  return { ...server, url: `http://127.0.0.1:${server.port}` }
}

export async function chatServer({ name, url }) {
  const { send, join } = await libraries[name].serve(createClient({ url }))
  const route = (request) => {
    const [, id] = request.url.match(/\/chat\/(.+)\/stream$/) ?? []
    return id ? join(request, id) : send(request)
  }
  process.send(await listen(createServer(toNodeHandler(route))))
}

function respond(consumeSseStream) {
  const stream = createUIMessageStream({
    async execute({ writer }) {
      writer.write({ type: 'text-start', id: 'text' })
      for (const delta of TOKENS) {
        writer.write({ type: 'text-delta', id: 'text', delta })
        await sleep(TOKEN_MS)
      }
      writer.write({ type: 'text-end', id: 'text' })
    },
  })
  return createUIMessageStreamResponse({ stream, consumeSseStream })
}
