/** Server CPU time for publishing the result of a query, and sending it to one page. */

import { once } from 'node:events'
import { createServer, get } from 'node:http'
import { EventBus } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { fail, forkCompanion } from './harness/tools.mjs'

const bus = { name: '`serveSse`', create: createBus }
const bare = { name: 'Bare `res.write` (cannot replay)', create: createBareWrite }

export default [100, 1000].map((length) => ({
  section: 'HTTP',
  sampling: { rounds: 2, warmups: 2, samples: 5 },
  options: { length, count: 30_000 / length },
  prepare,
  rows: [
    {
      title: `Sending ${length.toLocaleString('en')} rows with dates to a page, CPU`,
      unit: 'µs',
      subject: bus,
      baselines: [bare],
    },
  ],
}))

async function prepare({ create, length, count }) {
  const { handle, publish } = create()
  const data = Array.from({ length }, (_, id) => ({
    id,
    title: `Order ${id}`,
    status: 'open',
    total: id * 1.5,
    createdAt: new Date(1.7e12 + id * 1e6),
  }))
  const server = createServer(handle).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const page = forkCompanion({ file: import.meta.url, main: runPage, options: server.address() })
  await once(server, 'request')

  return {
    async sample() {
      const before = process.cpuUsage()
      for (let n = 0; n < count; n++) {
        publish({ type: 'rows', data })
        const [received] = await once(page, 'message')
        if (received !== length) fail(`the page received ${received} rows`)
      }
      const { user, system } = process.cpuUsage(before)
      return (user + system) / count
    },
  }
}

function createBus() {
  const bus = new EventBus()
  return { handle: (req, res) => serveSse(bus, req, res), publish: (event) => bus.publish(event) }
}

function createBareWrite() {
  let response
  return {
    handle(_req, res) {
      response = res.writeHead(200, { 'content-type': 'text/event-stream' })
    },
    publish: (event) => response.write(`data: ${JSON.stringify(event)}\n\n`),
  }
}

/** Reports the number of rows in each event. */
export async function runPage({ port }) {
  const [response] = await once(get({ host: '127.0.0.1', port }), 'response')
  let rest = ''
  response.setEncoding('utf8').on('data', (text) => {
    const lines = (rest + text).split('\n')
    rest = lines.pop()
    for (const line of lines)
      if (line.startsWith('data: ')) process.send(JSON.parse(line.slice(6)).data.length)
  })
}
