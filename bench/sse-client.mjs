/** Reads 50 MB of 300-byte events from memory in 64 KiB chunks, and checks every ID. */

import { createParser } from 'eventsource-parser'
import { connectBus } from '../dist/client.js'

export default {
  section: 'HTTP',
  sampling: { rounds: 3, warmups: 4, samples: 5 },
  prepare,
  rows: [
    {
      title: '`connectBus`, per 300-byte event',
      unit: 'ns',
      subject: { name: 'connectBus', create: createClient },
      baselines: [{ name: 'eventsource-parser with `JSON.parse` (only parses)', create: createBareParser }],
    },
  ],
}

const TOTAL = 50_000_000
const EVENT = 300
const CHUNK = 65_536

async function prepare({ create }) {
  const chunks = streamOf(Math.round(TOTAL / EVENT))

  return {
    async sample() {
      const response = new Response(bodyOf(chunks), { headers: { 'content-type': 'text/event-stream' } })
      let last = 0
      const start = performance.now()
      await create().read(response, (frame) => {
        if (frame.id !== ++last) throw new Error(`expected ${last}, got ${frame.id}`)
      })
      const took = performance.now() - start
      if (last !== Math.round(TOTAL / EVENT)) throw new Error(`read ${last} events`)
      return (took * 1e6) / last
    },
  }
}

function streamOf(count) {
  const blocks = []
  for (let id = 1; id <= count; id++) {
    const data = { text: '' }
    const block = () =>
      `id: benchmarkepoch:${id}\nevent: chunk\ndata: ${JSON.stringify({ id, v: 1, type: 'chunk', data })}\n\n`
    data.text = 'as an agent streams it, '.repeat(20).slice(0, EVENT - block().length)
    blocks.push(block())
  }
  const bytes = new TextEncoder().encode(blocks.join(''))
  const chunks = []
  for (let at = 0; at < bytes.length; at += CHUNK) chunks.push(bytes.slice(at, at + CHUNK))
  return chunks
}

function bodyOf(chunks) {
  let at = 0
  return new ReadableStream({
    pull(controller) {
      if (at < chunks.length) controller.enqueue(chunks[at++])
      else controller.close()
    },
  })
}

function createClient() {
  return {
    async read(response, see) {
      const responses = [response, new Response(null, { status: 204 })]
      const fetch = async () => responses.shift()
      for await (const frame of connectBus('http://host/', { fetch, retryMs: 0 })) see(frame)
    },
  }
}

function createBareParser() {
  return {
    async read(response, see) {
      const parser = createParser({ onEvent: ({ data }) => see(JSON.parse(data)) })
      const decoder = new TextDecoder()
      const reader = response.body.getReader()
      for (;;) {
        const { done, value } = await reader.read()
        if (done) return
        parser.feed(decoder.decode(value, { stream: true }))
      }
    },
  }
}
