// server.ts
// Manual: docs/guides/snapshots.md
import { randomUUID } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import { serveSse } from 'resumable-bus/node'
import { createProjection } from 'resumable-bus/state'
import { bus } from './bus.ts'
import { jobs } from './jobs.ts'

const port = process.env.PORT ?? '3001'
const server = `server ${port}` // stable across restarts

const projection = createProjection(bus, { ...jobs, storeAs: 'jobs' })
await projection.ready

const html =
  '<!doctype html><meta charset="utf-8"><main></main><script type="module" src="/page.js"></script>'
const stop = new AbortController()
const http = createServer(async (req, res) => {
  if (req.url?.startsWith('/events'))
    await serveSse(bus, req, res, { snapshot: projection, signal: stop.signal })
  else if (req.url === '/page.js')
    res.setHeader('content-type', 'text/javascript').end(await readFile('page.js'))
  else res.setHeader('content-type', 'text/html').end(html)
}).listen(Number(port), '127.0.0.1')

async function work(kind: string) {
  while (!stop.signal.aborted) {
    const id = `${server}/${randomUUID()}`
    await bus.publish({ type: 'started', data: { id, title: `${server}: ${kind}` } })
    for (let percent = 0; percent < 100 && !stop.signal.aborted; percent += 10) {
      await bus.publish({ type: 'progress', data: { id, percent } })
      await delay(200)
    }
    await bus.publish({ type: 'finished', data: { id } })
  }
}

// Remove the jobs that this server left behind in a crash.
for (const id of Object.keys(projection.value)) {
  if (id.startsWith(`${server}/`)) await bus.publish({ type: 'finished', data: { id } })
}
const working = ['import', 'report', 'backup'].map(work) // a 10 s Redis outage rejects these and exits the process

async function end() {
  setTimeout(() => http.closeAllConnections(), 5000).unref() // stuck clients and unused connections
  const closed = new Promise((resolve) => http.close(resolve))
  stop.abort()
  await Promise.all([closed, ...working])
  await bus.close()
  process.exit()
}

let isClosing = false
function onSignal() {
  if (isClosing) setTimeout(() => process.exit(1), 8000).unref()
  else void end()
  isClosing = true
}
// Not process.once: without a listener, a second signal or the signal-exit package kills running requests.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, onSignal)
