// Manual: docs/reference/client.md
import { createServer } from 'node:http'
import type { StateResyncRequired } from 'resumable-bus'
import { EventBus } from 'resumable-bus'
import { connectBus, createResyncGate } from 'resumable-bus/client'
import { formatCursor } from 'resumable-bus/last-event-id'
import { serveSse } from 'resumable-bus/node'

type Events = { paid: number }
const bus = new EventBus<Events>({ ringSize: 2 }) // tiny, to force a resync
let total = 0

function pay(amount: number) {
  total += amount // no `await` between a change and its event
  bus.publish({ type: 'paid', data: amount })
}

const server = createServer((req, res) => {
  if (req.url !== '/total') return void serveSse(bus, req, res)
  const cursor = formatCursor({ epoch: bus.epoch, id: bus.lastEventId })
  res.setHeader('content-type', 'application/json').end(JSON.stringify({ total, cursor }))
})

// The client.
async function follow(url: string, show: (total: number) => void) {
  async function load(): Promise<{ total: number; cursor: string }> {
    for (;;) {
      const response = await fetch(`${url}/total`).catch(() => undefined)
      if (response?.ok) return response.json()
      if (response && response.status < 500) throw new Error(`HTTP ${response.status}`)
      await new Promise((resolve) => setTimeout(resolve, 1000)) // the server is restarting
    }
  }
  const { total, cursor } = await load()
  let state = total
  show(state)

  let latest: StateResyncRequired | undefined
  const gate = createResyncGate<Events>({
    async onResync(frame) {
      latest = frame
      const { total, cursor } = await load()
      if (frame !== latest) return cursor // a later resync has superseded this one
      state = total
      show(state)
      return cursor
    },
  })
  for await (const frame of gate.through(connectBus<Events>(`${url}/events`, { lastEventId: cursor }))) {
    if (frame.type !== 'paid') continue
    state += frame.data
    show(state)
  }
}

server.listen(0, '127.0.0.1', async () => {
  const { port } = server.address() as { port: number }
  pay(10)
  await follow(`http://127.0.0.1:${port}`, (shown) => {
    console.log('showing', shown, 'of', total)
    if (shown === 10)
      for (const amount of [1, 2, 3, 4]) pay(amount) // overflows the ring
    else if (shown === 20) setTimeout(() => pay(5), 50)
    else process.exit()
  })
})
