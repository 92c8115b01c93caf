/**
 * The memory of a session and the size of its reload, for three ways in which agents stream output. Each is measured for a usual
 * session, for the same content in ten times as many updates, and for a session that is ten times as long. Memory is taken
 * after the client has left, so it includes no ring. Clients read in process, without sockets.
 */

import { createAcpBridge } from '../dist/acp.js'
import { retainedMemory } from './harness/tools.mjs'

/** A usual session has 10 turns, and each produces 20 KB of output. */
const TURNS = 10
const TURN_BYTES = 20_000
/** Several sessions at once, so that their memory exceeds the noise of the heap. */
const SESSIONS = 4

const LINE = 'The quick brown fox jumps over the lazy dog again\n'
const text = (value) => ({ type: 'text', text: value })
const base64 = (value) => Buffer.from(value).toString('base64')

/** `update` returns the update that streams `output` from `from` to `to`. `read` returns the output in a replayed update. */
const WORKLOADS = {
  'Text chunks': {
    // Ten times as many are word-sized.
    updatesPerTurn: 400,
    update: (version, id, output, from, to) => ({
      sessionUpdate: 'agent_message_chunk',
      ...(version === 2 && { messageId: id }),
      content: text(output.slice(from, to)),
    }),
    read: ({ sessionUpdate, content }) => (sessionUpdate === 'agent_message_chunk' ? content.text : ''),
  },
  'Cumulative tool output': {
    updatesPerTurn: 20,
    update: (version, id, output, from, to) => ({
      sessionUpdate: version === 1 && from === 0 ? 'tool_call' : 'tool_call_update',
      toolCallId: id,
      ...(from === 0 && { title: 'npm test' }),
      content: [{ type: 'content', content: text(output.slice(0, to)) }],
    }),
    read: ({ toolCallId, content }) => (toolCallId ? content[0].content.text : ''),
  },
  'Terminal chunks': {
    // Version 1 has no terminal updates.
    versions: [2],
    updatesPerTurn: 100,
    update: (_, id, output, from, to) => ({
      sessionUpdate: 'terminal_output_chunk',
      terminalId: id,
      data: base64(output.slice(from, to)),
    }),
    read: ({ data = '' }) => Buffer.from(data, 'base64').toString(),
  },
}

export default Object.entries(WORKLOADS).flatMap(([workload, { versions = [1, 2] }]) =>
  versions.map((version) => {
    const usual = { name: 'Usual session', turns: TURNS, split: 1 }
    const moreUpdates = { name: '10× the updates', turns: TURNS, split: 10 }
    const longer = { name: '10× the turns', turns: 10 * TURNS, split: 1 }
    const row = (title, subject, field) => ({
      title,
      unit: 'KB',
      subject,
      baselines: [usual],
      pick: (sample) => sample[field] / 1000,
    })
    return {
      section: 'ACP',
      sampling: { rounds: 1, warmups: 0, samples: 1 },
      // Compiled code that is discarded between two measurements would count as released memory.
      execArgv: ['--expose-gc', '--no-flush-bytecode', '--no-opt'],
      options: { workload, version },
      prepare,
      rows: [
        row(
          `${workload}, version ${version}, same content in 10× the updates: memory`,
          moreUpdates,
          'memory',
        ),
        row('… reload', moreUpdates, 'reload'),
        row('… 10× the content: memory', longer, 'memory'),
        row('… reload', longer, 'reload'),
      ],
    }
  }),
)

async function prepare({ workload, version, turns, split }) {
  // The bridge's own timers keep no process alive, and without a network nothing else would.
  setInterval(() => {}, 1000)
  const { updatesPerTurn, update, read } = WORKLOADS[workload]
  const step = TURN_BYTES / (updatesPerTurn * split)
  const outputOf = (turn) => `${turn} ${LINE.repeat(TURN_BYTES / LINE.length)}`.slice(0, TURN_BYTES)

  function* updatesOf(turn) {
    const output = outputOf(turn)
    for (let from = 0; from < TURN_BYTES; from += step) {
      yield update(version, `output-${turn}`, output, from, from + step)
    }
  }

  /** Runs the sessions, reloads one, and closes the bridge. Nothing else in this function outlives it. */
  async function run() {
    const bridge = createAcpBridge({
      authorize: () => 'user',
      connectAgent: () => createAgent(version, updatesOf),
      heartbeatMs: 0,
    })
    const first = await connect(bridge, version)
    for (let n = 0; n < SESSIONS; n++) {
      const { sessionId } = await first.request('session/new', { cwd: '/', mcpServers: [] })
      for (let turn = 0; turn < turns; turn++) {
        await first.request('session/prompt', { sessionId, prompt: [text(`${turn}`)] })
      }
    }
    // Releases the rings. The agent and its transcripts stay for the owner's next connection.
    await first.close()
    const withTranscripts = await usedBytes()
    const reload = await reloadSize(bridge)
    await bridge.close()
    return { withTranscripts, reload }
  }

  async function reloadSize(bridge) {
    let replayed = ''
    const page = await connect(bridge, version, (replayedUpdate) => {
      replayed += read(replayedUpdate)
    })
    const session = { sessionId: 'session-1', cwd: '/', mcpServers: [] }
    if (version === 1) await page.request('session/load', session)
    else await page.request('session/resume', { ...session, replayFrom: { type: 'start' } })
    const expected = Array.from({ length: turns }, (_, turn) => outputOf(turn)).join('')
    if (replayed !== expected) throw new Error(`replayed ${replayed.length} of ${expected.length} bytes`)
    return page.receivedBytes
  }

  return {
    async sample() {
      const { withTranscripts, reload } = await run()
      return { memory: (withTranscripts - (await usedBytes())) / SESSIONS, reload }
    },
  }
}

/** Cannot replay, so a reload comes from the transcript. Its messages are parsed from JSON, and so share no memory. */
function createAgent(version, updatesOf) {
  let sessions = 0

  function* respondTo({ id, method, params }) {
    const notify = (update) => ({ method: 'session/update', params: { sessionId: params.sessionId, update } })
    if (method === 'initialize')
      yield { id, result: { protocolVersion: version, capabilities: { session: {} } } }
    if (method === 'session/new') yield { id, result: { sessionId: `session-${++sessions}` } }
    if (method !== 'session/prompt') return
    const turn = Number(params.prompt[0].text)
    const messageId = `prompt-${turn}`
    if (version === 2) {
      yield notify({ sessionUpdate: 'user_message', messageId, content: params.prompt })
      yield notify({ sessionUpdate: 'state_update', state: 'running' })
    }
    for (const update of updatesOf(turn)) yield notify(update)
    if (version === 2) yield notify({ sessionUpdate: 'state_update', state: 'idle', stopReason: 'end_turn' })
    yield { id, result: version === 2 ? { messageId } : { stopReason: 'end_turn' } }
  }

  return new TransformStream({
    transform(request, output) {
      for (const message of respondTo(request)) {
        output.enqueue(JSON.parse(JSON.stringify({ jsonrpc: '2.0', ...message })))
      }
    },
  })
}

/** A client on a WebSocket without a network. It sends one request at a time. */
async function connect(bridge, version, onUpdate = () => {}) {
  let onResponse
  let nextId = 0
  const socket = Object.assign(new EventTarget(), {
    readyState: 1,
    send(frame) {
      client.receivedBytes += Buffer.byteLength(frame)
      const message = JSON.parse(frame)
      if (message.method === 'session/update') onUpdate(message.params.update)
      else if (!message.method) onResponse(message)
    },
    close(code) {
      socket.readyState = 3
      socket.dispatchEvent(Object.assign(new Event('close'), { code }))
    },
  })
  const client = {
    receivedBytes: 0,
    async request(method, params) {
      const data = JSON.stringify({ jsonrpc: '2.0', id: nextId++, method, params })
      const { result, error } = await new Promise((resolve) => {
        onResponse = resolve
        socket.dispatchEvent(Object.assign(new Event('message'), { data }))
      })
      if (error) throw new Error(`${method} failed: ${error.message}`)
      return result
    },
    close: async () => socket.close(1000),
  }
  const accept = await bridge.handleUpgrade(new Request('http://host/'))
  accept(socket)
  await client.request('initialize', { protocolVersion: version })
  return client
}

/** Waits for pending callbacks, which may hold the last references. */
async function usedBytes() {
  await new Promise((resolve) => setTimeout(resolve, 10))
  const { heapUsed, external } = retainedMemory()
  return heapUsed + external
}
