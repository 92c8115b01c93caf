/**
 * The page: opens its conversation or a new one, sends prompts, and shows what the agent does.
 *
 * Every client needs what `start` does. The code about disconnects and replays only displays them: the stream of
 * `createAcpHttpStream` recovers by itself.
 */
import { createAcpHttpStream } from '/dist/acp.js'
import { attach } from './client.js'
import { keepDraft } from './draft.js'
import { createLog } from './log.js'
import { createReceived } from './received.js'
import { counted, number, seconds, write } from './text.js'
import { createTranscript } from './transcript.js'
import { createWatchedFetch } from './watched-fetch.js'

const elements = Object.fromEntries(
  [...document.querySelectorAll('[id]')].map((element) => [element.id, element]),
)
/** Names this page for the server, which disconnects only the page that asks for it. */
const headers = { 'Demo-Page': crypto.randomUUID() }
const fetchJson = async (path, init) => (await fetch(path, { ...init, headers })).json()

const log = createLog(elements.happened)
const received = createReceived()
const transcript = createTranscript(elements.turns, received.isInReplay)
const draft = keepDraft(elements.prompt)

let cwd
let session
let isWorking = false
/** Why the connection has ended, if it has. */
let failure
let disconnects = 0
let lastReplay = 0

async function start() {
  const agent = await fetchJson('agent')
  cwd = agent.cwd
  write(elements.source, `Agent: ${agent.name}`)
  const stream = createAcpHttpStream(new URL('acp', location.href), {
    // All tabs share `localStorage`, so one without a session in its address opens the last one.
    state: localStorage,
    headers,
    fetch: createWatchedFetch(networkListener),
    retryMs: 500,
    maxRetryMs: 2000,
    onRetry({ attempt, delayMs }) {
      if (session?.state.isReconnecting)
        write(elements['state-text'], `Retrying in ${seconds(delayMs)} (attempt ${attempt + 1}).`)
    },
  })
  session = attach(stream, transcript, {
    cwd,
    sessionId: new URLSearchParams(location.search).get('session') ?? stream.sessions.at(-1),
    onChange,
    onHandled,
    onInitialized: ({ protocolVersion }) =>
      write(elements.source, `ACP version ${protocolVersion}. Agent: ${agent.name}`),
  })
}

const addressOf = (sessionId) => `?${new URLSearchParams({ session: sessionId })}`

function onChange({ status, sessionId, turn, error }) {
  if (sessionId !== undefined && addressOf(sessionId) !== location.search)
    history.replaceState(null, '', addressOf(sessionId))
  elements.second.href = location.href
  const wasWorking = isWorking
  isWorking = turn.state === 'running'
  showState()
  if (status === 'closed') void end(error)
  // Without a network, the check is skipped.
  else if (wasWorking && turn.stopReason) checkTurn(turn.stopReason).catch(() => {})
}

async function end(error) {
  const agent = await fetchJson('agent').catch(() => ({ failure: 'The server is not responding.' }))
  failure = agent.failure ?? error.message
  showState()
  log.add({ kind: 'error', title: 'The connection has ended', text: failure })
  transcript.addError('The connection has ended.', failure, {
    name: 'Start again',
    act: () => location.reload(),
  })
}

/** Compares what the page shows with what the server has recorded of the agent. */
async function checkTurn(stopReason) {
  const { text } = await fetchJson(`record?${new URLSearchParams({ session: session.state.sessionId })}`)
  if (isWorking) return
  const isComplete = text === transcript.text
  const state = stopReason === 'end_turn' ? 'Complete' : `Stopped (${stopReason.replaceAll('_', ' ')})`
  const shown = isComplete ? 'all are here, once and in order' : `${number(transcript.text.length)} are here`
  transcript.addResult(
    `${state}. The agent has written ${counted(text.length, 'character')}: ${shown}.`,
    isComplete,
  )
  write(elements.missing, number(text.length - transcript.text.length))
  elements.missing.parentElement.classList.toggle('bad', !isComplete)
}

async function disconnect() {
  disconnects += 1
  write(elements.disconnects, number(disconnects))
  try {
    const { outageMs } = await fetchJson('disconnect', { method: 'POST' })
    log.add({ kind: 'action', title: 'You disconnected', text: `for ${seconds(outageMs)}` })
  } catch {
    // The server does not respond. The stream notices that, too.
  }
}

function onHandled(message) {
  if (received.add(message)) showCaughtUp()
  write(elements.updates, number(received.updates))
  write(elements.replayed, number(received.replayed))
}

const networkListener = {
  onResponse({ name, status, cursor }) {
    const result = status === 0 ? 'no response, retried' : `${status}`
    const resumed =
      cursor === undefined || cursor === '0' ? '' : `, Last-Event-ID ${cursor.split(':').at(-1)}`
    const kind = status === 0 || status >= 400 ? 'warning' : 'note'
    log.add({ kind, title: name, text: `${result}${resumed}` })
  },
  onDisconnect() {
    transcript.addMark('disconnect', 'warning', 'disconnected here')
    log.add({ kind: 'warning', title: 'The stream was interrupted', text: '' })
  },
  onReplay() {
    received.replayStarted()
    transcript.addMark('replay', 'replay', 'reconnected, replayed:')
    showState()
  },
  onReplayed(count) {
    received.replayEnded(count)
    lastReplay = count
    log.add({ kind: 'replay', title: 'Replay complete', text: counted(count, 'message') })
    if (!received.isInReplay()) showCaughtUp()
  },
}

function showCaughtUp() {
  transcript.addMark('live', 'gate', `live again, ${lastReplay} replayed`)
  showState()
}

function currentState() {
  if (failure !== undefined) return ['evicted', 'No agent', failure]
  if (session?.state.isReconnecting) return ['lost', 'Reconnecting', 'The server cannot be reached.']
  if (session === undefined || session.state.status === 'loading')
    return ['connecting', 'Starting', 'Opening the conversation.']
  if (session.state.status !== 'live')
    return ['evicted', 'No conversation', session.state.error?.message ?? '']
  if (received.isInReplay()) return ['replaying', 'Replaying', 'Missed messages come first, each once.']
  return ['live', 'Connected', isWorking ? 'The agent is working.' : 'Ready for a prompt.']
}

function showState() {
  const [state, name, text] = currentState()
  elements.state.dataset.state = state
  write(elements['state-name'], name)
  write(elements['state-text'], text)
  const isUsable = session?.state.status === 'live' && failure === undefined
  const isDisconnected = state === 'lost'
  elements.disconnect.disabled = !isUsable || isDisconnected
  elements.stop.disabled = !isUsable || !isWorking
  elements.send.disabled = !isUsable || isWorking || draft.isWaiting
  elements.new.disabled = !isUsable || isWorking || isDisconnected
}

elements.disconnect.addEventListener('click', disconnect)
elements.stop.addEventListener('click', () => session.stop())
elements.new.addEventListener('click', () =>
  session.agent
    .request('session/new', { cwd, mcpServers: [] })
    .then(({ sessionId }) => location.assign(addressOf(sessionId)), end),
)
elements.ask.addEventListener('submit', async (event) => {
  event.preventDefault()
  const text = elements.prompt.value.trim()
  if (text === '' || elements.send.disabled) return
  elements.prompt.value = ''
  draft.setWaiting(text)
  const turn = session.prompt(text).catch(({ message }) => {
    elements.prompt.value = [text, elements.prompt.value].filter(Boolean).join('\n')
    draft.setWaiting('')
    // Otherwise, the state shows the cause.
    if (session.state.status === 'live' && !session.state.turn.error)
      transcript.addError('The prompt failed.', message)
  })
  showState()
  await transcript.showWaiting(text, turn)
  draft.setWaiting('')
  showState()
})
elements.prompt.addEventListener('keydown', (event) => {
  if (event.key !== 'Enter' || event.shiftKey || event.isComposing) return
  event.preventDefault()
  elements.ask.requestSubmit()
})

start().catch(end)
