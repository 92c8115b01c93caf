// Connects an editor that speaks ACP over stdio to a bridge: ACP_TOKEN=<token> node relay.mjs <url>
// With ACP_SHARED=1, the editor shares its agent with the user's pages.
// Manual: docs/guides/acp-sessions.md
import { randomUUID } from 'node:crypto'
import { Readable, Writable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { ndJsonStream } from '@agentclientprotocol/sdk'
import { createAcpHttpStream } from 'resumable-bus/acp'

// Editors ignore notifications that they do not know, so these become text in the conversation.
const NOTICES = new Map([
  [
    '_resumable_bus/state_resync_required',
    'Some messages may be missing here. Open this conversation again to load them.',
  ],
  ['_resumable_bus/session_expired', 'The agent no longer has this conversation. Start a new one.'],
  ['_resumable_bus/cancel_dropped', 'A newer turn has started, and was not canceled.'],
])
const NOTICES_BY_REASON = new Map([
  ['session_moved', 'This conversation has moved to another device. Open it again to continue here.'],
  [
    'session_closed',
    'This conversation has stopped or was deleted. To continue, open it again and check its mode.',
  ],
])
const FIRST_CONNECTION_MS = 20_000

const [url, ...loginArgs] = process.argv.slice(2)
if (!url) {
  console.error('Usage: ACP_TOKEN=<token> node relay.mjs <url>')
  process.exit(2)
}

// For a terminal login, an editor runs this command in a terminal, with the agent's login arguments. Exit code 0 would mean success.
if (loginArgs.length > 0 || process.stdin.isTTY) {
  console.error("The relay cannot log in to the agent. Log in on the bridge's machine, and then try again.")
  if (loginArgs.length > 0) console.error(`Run the agent there with these arguments: ${loginArgs.join(' ')}`)
  process.exit(2)
}

// Closing the connection releases the agent now, rather than after the grace period.
const stop = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.once(signal, () => stop.abort())
// During an outage, a pending write would keep the relay running after the editor has quit.
process.stdin.once('end', () => setTimeout(() => stop.abort(), 1000).unref())

/** `fetch` says only "fetch failed", and has the reason in `cause`. */
function describe(/** @type {unknown} */ error) {
  const { cause } = /** @type {{ cause?: { message?: string, code?: string } }} */ (error)
  const reason = cause?.message || cause?.code
  return reason ? `${error} (${reason.trim()})` : `${error}`
}

const token = process.env.ACP_TOKEN
const isShared = process.env.ACP_SHARED === '1'
let editorName = ''
let giveUpAt = Infinity
let hasConnected = false
let failure = ''

const bridge = createAcpHttpStream(url, {
  headers: token ? { authorization: `Bearer ${token}` } : {},
  signal: stop.signal,
  // By default, the delay grows to 30 s, and a retry could miss the end of the bridge's grace period.
  maxRetryMs: 5000,
  onOpen() {
    hasConnected = true
  },
  onRetry({ error }) {
    const cause = describe(error ?? 'the stream has ended')
    // An editor may wait for `initialize` forever. A timer would also cut off an agent that is slow to start.
    if (!hasConnected && performance.now() > giveUpAt) {
      failure = `Could not reach the bridge: ${cause}`
      stop.abort()
    } else console.error(`Reconnecting: ${cause}`)
  },
  onError: (error) => console.error(describe(error)),
})
const editor = ndJsonStream(
  Writable.toWeb(process.stdout),
  /** @type {ReadableStream} */ (Readable.toWeb(process.stdin)),
)

// Some editors hide stderr and ignore the exit code, so a failure is also the response to each pending request.
const pending = new Set()
const trackRequests = new TransformStream({
  transform(message, output) {
    if (message.method && message.id !== undefined) pending.add(message.id)
    if (message.method === 'initialize') {
      editorName = message.params?.clientInfo?.name
      giveUpAt = performance.now() + FIRST_CONNECTION_MS
    }
    output.enqueue(message)
  },
})

// A client with `fs` or `terminal` gets an agent of its own. With any other capability, the agent could ask what a page cannot show.
const hideCapabilities = new TransformStream({
  transform(message, output) {
    if (message.method !== 'initialize' || !isShared) return output.enqueue(message)
    const inVersion2 = message.params?.capabilities && { capabilities: {} }
    output.enqueue({ ...message, params: { ...message.params, clientCapabilities: {}, ...inVersion2 } })
  },
})

const showNotices = new TransformStream({
  transform(message, output) {
    if (!message.method) pending.delete(message.id)
    const notice = NOTICES.get(message.method)
    if (!notice) return output.enqueue(message)
    const text = NOTICES_BY_REASON.get(message.params?.reason) ?? notice
    const content = { type: 'text', text: `\n\n[${text}]\n\n` }
    const named = message.params?.sessionId
    for (const sessionId of named ? [named] : bridge.sessions) {
      const update = { sessionUpdate: 'agent_message_chunk', messageId: randomUUID(), content }
      output.enqueue({ jsonrpc: '2.0', method: 'session/update', params: { sessionId, update } })
    }
  },
})

// Only for Zed with ACP_SHARED=1. Without Zed's capabilities, agents send a command's output in forms that Zed does not show.
const showOutputInZed = new TransformStream({
  transform(message, output) {
    const update = isShared && editorName === 'zed' && message.params?.update
    if (!update?.toolCallId) return output.enqueue(message)
    const { sessionUpdate, toolCallId, kind, status, content, rawInput, _meta } = update
    if (_meta?.terminal_output_delta) _meta.terminal_output = _meta.terminal_output_delta // Codex
    output.enqueue(message)

    // Zed hides the text of an `execute` call. With another kind, it would render the command that the user approves as Markdown.
    const isStart = sessionUpdate === 'tool_call' && kind === 'execute'
    const isResult = status === 'completed' || status === 'failed'
    if (_meta?.claudeCode?.toolName !== 'Bash' || !(isStart || isResult)) return
    // In the history, a command without output still has its description as content.
    const hasOutput = isResult && content?.[0]?.content?.text !== rawInput?.description
    const call = {
      sessionUpdate: 'tool_call',
      toolCallId: `${toolCallId}:output`,
      title: 'Output',
      status,
      content: hasOutput ? content : [],
    }
    output.enqueue({ ...message, params: { ...message.params, update: call } })
  },
})

editor.readable
  .pipeThrough(trackRequests)
  .pipeThrough(hideCapabilities)
  .pipeTo(bridge.writable)
  .catch(() => {}) // a failure also ends the other direction
try {
  await bridge.readable
    .pipeThrough(showNotices)
    .pipeThrough(showOutputInZed)
    .pipeTo(editor.writable, { preventAbort: true, preventClose: true })
  if (!stop.signal.aborted && !process.stdin.readableEnded) failure = 'The agent has stopped.'
} catch (error) {
  const { status } = /** @type {{ status?: number }} */ (error)
  failure =
    status === 401 || status === 403
      ? `The bridge denied access (${status}). Check ACP_TOKEN.`
      : describe(error)
}
if (failure) {
  process.exitCode = 1
  const writer = editor.writable.getWriter()
  for (const id of pending) {
    await writer.write({ jsonrpc: '2.0', id, error: { code: -32603, message: failure } }).catch(() => {}) // the editor has quit
  }
  await sleep(100) // newer versions of Zed show only the stderr that follows the last message
  console.error(failure)
}
process.stdin.destroy()
