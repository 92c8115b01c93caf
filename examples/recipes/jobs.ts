// Manual: docs/guides/jobs.md
import { randomUUID } from 'node:crypto'
import { createServer, type IncomingMessage } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { BusRegistry, type EventBus } from 'resumable-bus'
import { connectBus } from 'resumable-bus/client'
import { serveSse } from 'resumable-bus/node'

// Replace these with your session lookup and your job.
const userOf = (_req: IncomingMessage): string | undefined => 'demo'
async function* generate(signal: AbortSignal) {
  for (const word of ['one ', 'two ', 'three']) yield await sleep(50, word, { signal })
}

const buses = new BusRegistry({ maxTotalBytes: 256 * 2 ** 20 }) // beyond this, the oldest events of all jobs are dropped
const running = new Map<string, { stop: AbortController; done: Promise<void> }>()

const server = createServer((req, res) => {
  const user = userOf(req)
  if (!user) return void res.writeHead(401).end()
  const id = req.method === 'POST' ? randomUUID() : `${req.url}`.split(/[/?]/)[2]
  const name = `${user}/${id}` // users can reach only their own jobs
  if (req.method === 'POST') {
    if (!server.listening || Math.max(buses.size, running.size) >= 1000) return void res.writeHead(503).end()
    const stop = new AbortController()
    running.set(name, { stop, done: run(buses.get(name), stop.signal).finally(() => running.delete(name)) })
    return void res.writeHead(201).end(id)
  }
  if (req.method === 'DELETE') {
    running.get(name)?.stop.abort('stopped')
    return void res.writeHead(204).end()
  }
  // peek() never creates a bus, but it misses that of a running job that has been silent for minutes.
  const bus = running.has(name) ? buses.get(name) : buses.peek(name)
  if (bus) void serveSse(bus, req, res)
  else res.writeHead(404).end()
})

async function run(bus: EventBus, signal: AbortSignal) {
  try {
    for await (const data of generate(signal)) bus.publish({ type: 'text', data })
    bus.publish({ type: 'status', data: 'complete' })
  } catch {
    bus.publish({ type: 'status', data: signal.aborted ? signal.reason : 'failed' })
  }
  bus.end()
}

async function shutDown() {
  setTimeout(() => server.closeAllConnections(), 5000).unref()
  const closed = new Promise((resolve) => server.close(resolve))
  const jobs = [...running.values()]
  for (const { stop } of jobs) stop.abort('restarting')
  await Promise.all(jobs.map(({ done }) => done)) // their final status ends their streams
  await closed
  await buses.close()
}
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, shutDown)

// The client.
async function show(url: string, signal?: AbortSignal) {
  let text = ''
  for await (const frame of connectBus<{ text: string; status: string }>(url, { lastEventId: 0, signal })) {
    if (frame.type === 'text') text += frame.data
    else if (frame.type === 'state_resync_required') text += '[…] '
    else if (frame.type === 'status') console.log(`${frame.data}: ${text}`)
  }
}

server.listen(0, '127.0.0.1', async () => {
  const url = `http://127.0.0.1:${(server.address() as { port: number }).port}/jobs`
  const id = await (await fetch(url, { method: 'POST' })).text()
  setTimeout(() => server.closeAllConnections(), 75) // simulate a disconnect
  await show(`${url}/${id}`)
  server.close()
})
