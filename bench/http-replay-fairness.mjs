/**
 * How a 150 MB replay to one client affects 100 live clients that receive a small event every 5 ms. The baseline runs for one
 * second without a replay.
 */

import { once } from 'node:events'
import { createServer } from 'node:http'
import { connect } from 'node:net'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout } from 'node:timers/promises'
import { EventBus } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { forkCompanion } from './harness/tools.mjs'

const replaying = { name: 'Replay', replay: true }
const quiet = { name: 'No replay', replay: false }

export default {
  section: 'HTTP',
  sampling: { rounds: 1, warmups: 1, samples: 15 },
  prepare,
  rows: [
    {
      title: '100 live clients during a 150 MB replay, p99 latency',
      unit: 'ms',
      subject: replaying,
      baselines: [quiet],
      pick: (sample) => sample.p99Ms,
    },
    {
      title: '… longest event loop delay',
      unit: 'ms',
      subject: replaying,
      baselines: [quiet],
      pick: (sample) => sample.pauseMs,
    },
  ],
}

const LIVE_CLIENTS = 100
const MISSED_EVENTS = 7500
const MISSED_BYTES = 150e6
const PUBLISH_EVERY_MS = 5
const SCENE_MS = 1000

async function prepare({ replay }) {
  // Room for the live events, which would otherwise evict part of the replay.
  const bus = new EventBus({ ringSize: 100_000 })
  const data = 'x'.repeat(MISSED_BYTES / MISSED_EVENTS)
  for (let i = 0; i < MISSED_EVENTS; i++) bus.publish({ type: 'tick', data })
  const server = createServer((req, res) => serveSse(bus, req, res)).listen(0, '127.0.0.1')
  await once(server, 'listening')

  const start = (clients) =>
    forkCompanion({
      file: import.meta.url,
      main: runClients,
      options: { port: server.address().port, clients },
    })
  const live = start(LIVE_CLIENTS)
  const behind = start(0)
  await once(live, 'message')

  return {
    async sample() {
      live.send('begin')
      const delay = monitorEventLoopDelay({ resolution: 1 })
      delay.enable()
      const publishing = setInterval(
        () => bus.publish({ type: 'tick', data: { at: Number(process.hrtime.bigint()) } }),
        PUBLISH_EVERY_MS,
      )
      if (replay) behind.send({ bytes: MISSED_BYTES })
      await (replay ? once(behind, 'message') : setTimeout(SCENE_MS))
      clearInterval(publishing)
      delay.disable()
      live.send('end')
      const [p99Ms] = await once(live, 'message')
      return { pauseMs: delay.max / 1e6, p99Ms }
    },
  }
}

/** Records the latency of live events, or reads the replay on request. */
export async function runClients({ port, clients }) {
  let agesMs = []

  process.on('message', (message) => {
    if (message === 'begin') agesMs = []
    else if (message === 'end') process.send(p99(agesMs))
    else readMissed(message.bytes)
  })

  const request = (head = '', onread = undefined) => {
    const socket = connect({ port, host: '127.0.0.1', onread })
    socket.write(`GET / HTTP/1.1\r\nHost: bench\r\n${head}\r\n`)
    return socket
  }

  for (let client = 0; client < clients; client++) {
    const socket = request()
    await once(socket, 'data')
    socket.on('data', (chunk) => {
      const now = Number(process.hrtime.bigint())
      for (const [, at] of chunk.latin1Slice().matchAll(/"at":(\d+)/g)) agesMs.push((now - at) / 1e6)
    })
  }
  if (clients > 0) process.send('ready')

  function readMissed(bytes) {
    let left = bytes
    // One buffer for all reads. Collecting 150 MB of garbage here would take the CPU from the live clients.
    const socket = request('Last-Event-ID: 0\r\n', {
      buffer: Buffer.alloc(65_536),
      callback(length) {
        left -= length
        if (left > 0) return
        socket.destroy()
        process.send('done')
      },
    })
  }

  function p99(figures) {
    if (figures.length === 0) throw new Error('no event arrived')
    return figures.sort((a, b) => a - b)[Math.floor(figures.length * 0.99)]
  }
}
