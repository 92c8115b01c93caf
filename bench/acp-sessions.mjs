/**
 * 1,000 sessions on one bridge, ten per agent, where some streams are never read. Measures the time per notification on the other
 * streams, and memory per session once every ring is full. Bodies are read in process, without sockets.
 */

import { createAcpBridge } from '../dist/acp.js'
import { retainedMemory } from './harness/tools.mjs'

const someStalled = { name: '10% stalled', stalled: 100 }

export default {
  section: 'ACP',
  sampling: { rounds: 1, warmups: 2, samples: 8 },
  execArgv: ['--expose-gc'],
  prepare,
  rows: [
    {
      title: '1,000 sessions, 10% stalled, per notification',
      unit: 'µs',
      subject: someStalled,
      baselines: [{ name: 'None stalled', stalled: 0 }],
      pick: (sample) => sample.us,
    },
    {
      title: '… memory per session, ring and transcript full at 64 KiB',
      unit: 'B',
      subject: someStalled,
      pick: (sample) => sample.bytes,
    },
  ],
}

const SESSIONS = 1000
const PER_CONNECTION = 10
/** Limit for each ring and each transcript. */
const MAX_RING_BYTES = 65_536
/** Enough messages to fill a ring twice and evict the subscription of a stalled stream. */
const ROUNDS = 300
const MARK = '~'.charCodeAt(0)
const WORDS = 'the quick brown fox jumps over the lazy dog and '.repeat(8)

async function prepare({ stalled }) {
  // The bridge's own timers keep no process alive, and without a network nothing else would.
  setInterval(() => {}, 1000)
  // The bridge disconnects a stream that is not read for 30 s. A clock that wraps sooner keeps stalled streams open
  // for the whole run, and leaves short intervals, such as event loop yielding, intact.
  const realNow = performance.now.bind(performance)
  performance.now = () => realNow() % 20_000
  const before = usedBytes()
  const agents = []
  const bridge = createAcpBridge({
    heartbeatMs: 0,
    limits: { maxRingBytes: MAX_RING_BYTES, maxTranscriptBytes: MAX_RING_BYTES },
    connectAgent() {
      const agent = createAgent()
      agents.push(agent)
      return agent
    },
  })

  const readers = []
  for (let n = 0; n < SESSIONS / PER_CONNECTION; n++) {
    const connection = await initialize(bridge)
    for (let s = 0; s < PER_CONNECTION; s++) {
      const response = await get(bridge, connection, `s${s}`)
      // Spread over the connections: sharing one with a stalled stream should cost nothing.
      if ((readers.length * stalled) % SESSIONS < stalled) readers.push({ body: response.body })
      else readers.push(read(response.body))
    }
  }
  const reading = readers.filter(({ seen }) => seen)

  let round = 0
  const emitRound = async () => {
    round++
    for (const agent of agents) for (let s = 0; s < PER_CONNECTION; s++) agent.emit(`s${s}`, round)
    for (const reader of reading) if (reader.count < round) await reader.seen(round)
  }
  while (round < ROUNDS) await emitRound()
  const bytes = (usedBytes() - before) / SESSIONS

  return {
    async sample() {
      const { sessions, streams } = bridge.stats()
      if (sessions !== SESSIONS || streams !== SESSIONS)
        throw new Error(`${sessions} sessions, ${streams} streams`)
      const start = realNow()
      for (let n = 0; n < 10; n++) await emitRound()
      return { us: ((realNow() - start) * 1000) / (10 * reading.length), bytes }
    },
  }
}

/** Parses each message from JSON, as with a real agent process, so that messages share no memory. */
function createAgent() {
  let controller
  return {
    readable: new ReadableStream({
      start(own) {
        controller = own
      },
    }),
    writable: new WritableStream({
      write({ id, method }) {
        if (method === 'initialize')
          controller.enqueue({ jsonrpc: '2.0', id, result: { protocolVersion: 1 } })
      },
    }),
    emit(sessionId, n) {
      const update = {
        sessionUpdate: 'agent_message_chunk',
        content: { type: 'text', text: `~${n} ${WORDS}` },
      }
      const line = JSON.stringify({ jsonrpc: '2.0', method: 'session/update', params: { sessionId, update } })
      controller.enqueue(JSON.parse(line))
    },
  }
}

async function initialize(bridge) {
  const body = JSON.stringify({ jsonrpc: '2.0', id: 0, method: 'initialize', params: {} })
  const headers = { 'content-type': 'application/json' }
  const response = await bridge.handleRequest(new Request('http://host/', { method: 'POST', headers, body }))
  return response.headers.get('acp-connection-id')
}

async function get(bridge, connection, session) {
  const headers = { accept: 'text/event-stream', 'acp-connection-id': connection, 'acp-session-id': session }
  const response = await bridge.handleRequest(new Request('http://host/', { headers }))
  if (response.status !== 200) throw new Error(`a stream returned ${response.status}`)
  return response
}

/** Reads and counts, forever. */
function read(body) {
  let wanted = Infinity
  let found
  const reader = {
    count: 0,
    seen: (round) =>
      new Promise((resolve) => {
        wanted = round
        found = resolve
      }),
  }
  const run = async () => {
    for await (const bytes of body) {
      for (let at = bytes.indexOf(MARK); at !== -1; at = bytes.indexOf(MARK, at + 1)) reader.count++
      if (reader.count < wanted) continue
      wanted = Infinity
      found()
    }
    throw new Error('a stream was ended')
  }
  run()
  return reader
}

function usedBytes() {
  const { heapUsed, arrayBuffers } = retainedMemory()
  return heapUsed + arrayBuffers
}
