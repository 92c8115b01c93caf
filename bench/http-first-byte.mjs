/** Time from a POST to the first byte of its response. The handler reads the body and responds after `thinkMs`. */

import { once } from 'node:events'
import { createServer, request } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { resumable } from '../dist/fetch.js'
import { toNodeHandler } from '../dist/node.js'

const wrapped = { name: 'resumable', isResumable: true }
const plain = { name: 'Plain handler' }

export default [
  {
    section: 'HTTP',
    sampling: { rounds: 2, warmups: 6, samples: 7 },
    options: { thinkMs: 0, requests: 200 },
    prepare,
    rows: [{ title: '`resumable`, time to first byte', unit: 'ms', subject: wrapped, baselines: [plain] }],
  },
  {
    section: 'HTTP',
    sampling: { rounds: 2, warmups: 4, samples: 5 },
    options: { thinkMs: 50, requests: 4 },
    prepare,
    rows: [{ title: '… with a 50 ms handler', unit: 'ms', subject: wrapped, baselines: [plain] }],
  },
]

async function prepare({ isResumable, thinkMs, requests }) {
  async function handler(incoming) {
    await incoming.json()
    if (thinkMs > 0) await sleep(thinkMs)
    return new Response('data: word\n\n', { headers: { 'content-type': 'text/event-stream' } })
  }
  const server = createServer(toNodeHandler(isResumable ? resumable(handler) : handler))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${server.address().port}/`
  let keys = 0

  async function msToFirstByte() {
    const headers = { 'idempotency-key': `${++keys}`, 'resumable-run': 'start 0123456789abcdef' }
    const start = performance.now()
    const [response] = await once(request(url, { method: 'POST', headers }).end('{}'), 'response')
    if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}`)
    const firstByte = once(response, 'data').then(() => performance.now() - start)
    await once(response, 'end')
    return firstByte
  }

  return {
    async sample() {
      let ms = 0
      for (let count = 0; count < requests; count++) ms += await msToFirstByte()
      return ms / requests
    },
  }
}
