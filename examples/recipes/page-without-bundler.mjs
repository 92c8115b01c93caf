// Manual: docs/start/sse.md
import { createReadStream } from 'node:fs'
import { createServer } from 'node:http'
import { EventBus } from 'resumable-bus'
import { serveSse } from 'resumable-bus/node'

const bus = new EventBus({ onDiagnostic: console.warn })
let step = 0
setInterval(() => bus.publish({ type: 'progress', data: { step: ++step } }), 1000)

const page = `<!doctype html><meta charset="utf-8"><p></p><ul></ul><script type="module">
  import { connectBus } from '/client.js' // with a bundler: from 'resumable-bus/client'

  const status = document.querySelector('p')
  const list = document.querySelector('ul')
  const show = (text) => list.append(Object.assign(document.createElement('li'), { textContent: text }))

  const events = connectBus('/events', {
    lastEventId: 0,
    onOpen: () => (status.textContent = 'live'),
    onRetry: () => (status.textContent = 'reconnecting …'),
  })
  for await (const frame of events) {
    if (frame.type === 'progress') show('step ' + frame.data.step)
    else if (frame.type === 'state_resync_required') show('(some steps are missing here)')
  }
</script>`

const client = import.meta.resolve('resumable-bus/client')
createServer((req, res) => {
  const [pathname = ''] = `${req.url}`.split('?')
  if (pathname === '/events') return void serveSse(bus, req, res)
  // Serve the client's modules, since this page has no bundler.
  if (!/^\/[\w-]+\.js$/.test(pathname)) return void res.setHeader('content-type', 'text/html').end(page)
  res.setHeader('content-type', 'text/javascript')
  createReadStream(new URL(`.${pathname}`, client))
    .on('error', () => res.writeHead(404).end())
    .pipe(res)
}).listen(3000, '127.0.0.1')
