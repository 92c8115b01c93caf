// See README.md in this folder.
import { readFile } from 'node:fs/promises'
import { DatabaseSync } from 'node:sqlite'
import Fastify, { type FastifyRequest } from 'fastify'
import { BusRegistry } from 'resumable-bus'
import { serveSse } from 'resumable-bus/node'
import { createSqliteBus } from 'resumable-bus/sqlite'

export type Events = { notified: { from: string; text: string } }

const inboxes = new BusRegistry({
  maxTotalBytes: 64 * 2 ** 20,
  create: (user) => createSqliteBus<Events>({ file: 'events.db', key: `inbox:${user}`, ringSize: 200 }),
})

// A stand-in for your accounts and session library.
const passwords = new Map([
  ['alice', 'demo'],
  ['bob', 'demo'],
])
const db = new DatabaseSync('sessions.db')
db.exec('create table if not exists sessions (id text primary key, user text not null)')
const sessionOf = (request: FastifyRequest) =>
  /(?:^|; )session=([\w-]+)/.exec(request.headers.cookie ?? '')?.[1] ?? ''
const userOf = (request: FastifyRequest) =>
  db.prepare('select user from sessions where id = ?').get(sessionOf(request))?.user as string | undefined

const streams = new Map<AbortController, string>() // each open stream, and its session
const app = Fastify({ bodyLimit: 4096 })

app.post<{ Body?: { user: string; password: string } }>('/login', ({ body }, reply) => {
  if (!body?.password || passwords.get(body.user) !== body.password) return reply.code(401).send()
  const session = crypto.randomUUID()
  db.prepare('insert into sessions values (?, ?)').run(session, body.user)
  return reply.header('set-cookie', `session=${session}; Path=/; HttpOnly; SameSite=Strict`).code(204).send()
})

app.post('/logout', (request, reply) => {
  db.prepare('delete from sessions where id = ?').run(sessionOf(request))
  // Ends this session's streams before their maxDurationMs. Their pages reconnect, and get a 401.
  for (const [stream, session] of streams) if (session === sessionOf(request)) stream.abort()
  return reply.code(204).send()
})

app.get('/events', async (request, reply) => {
  const user = userOf(request)
  if (!user) return reply.code(401).send()
  const inbox = inboxes.get(user) // before hijack(), so that Fastify responds if this throws
  const stream = new AbortController()
  streams.set(stream, sessionOf(request))
  reply.hijack()
  await serveSse(inbox, request.raw, reply.raw, {
    headers: reply.getHeaders(),
    signal: stream.signal,
    maxDurationMs: 60_000, // the page then sends a new request, and the login is checked again
  })
  streams.delete(stream)
  return reply
})

app.post<{ Body?: { to: string; text: unknown } }>('/notify', (request, reply) => {
  const from = userOf(request)
  if (!from) return reply.code(401).send()
  const { body } = request
  if (typeof body?.text !== 'string' || !passwords.has(body.to)) return reply.code(400).send()
  const inbox = inboxes.get(body.to)
  const event = inbox.publish({ type: 'notified', data: { from, text: body.text } })
  if (!event) return reply.code(503).send()
  return reply.code(inbox.lastEventId >= event.id ? 201 : 202).send() // reading lastEventId commits; 202 means not stored yet
})

const html = `<!doctype html><meta charset="utf-8"><title>Inbox</title>
<form action="/login" hidden><input name="user" placeholder="User"> <input name="password" type="password" placeholder="Password"> <button>Log in</button></form>
<main><output></output><ul></ul><form action="/logout"><button>Log out</button></form></main>
<script type="module" src="/page.js"></script>`
app.get('/', (_request, reply) => reply.type('text/html').send(html))
app.get('/page.js', async (_request, reply) => reply.type('text/javascript').send(await readFile('page.js')))

app.addHook('preClose', async () => {
  for (const stream of streams.keys()) stream.abort()
  setInterval(() => app.server.closeIdleConnections(), 100).unref()
  setTimeout(() => app.server.closeAllConnections(), 5000).unref() // stuck clients
})
app.addHook('onClose', async () => inboxes.close())

let isClosing = false
function onSignal() {
  if (isClosing) setTimeout(() => process.exit(1), 8000).unref()
  else void app.close()
  isClosing = true
}
// Not process.once: without a listener, a second signal or the signal-exit package kills running requests.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, onSignal)

console.log(await app.listen({ port: 3000, host: '127.0.0.1' }))
