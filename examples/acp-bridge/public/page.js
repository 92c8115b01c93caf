/**
 * The page: starts an agent, sends it prompts, and shows what it says.
 *
 * The part that every client needs is `connect`. Everything about cuts and replays is there to show them: the stream of
 * `createAcpHttpStream` survives them by itself.
 */
import { createAcpHttpStream } from '/dist/acp.js'
import { createPeer } from './json-rpc.js'
import { createLog } from './log.js'
import { createReceived } from './received.js'
import { counted, number, seconds, write } from './text.js'
import { createTranscript } from './transcript.js'
import { createWatchedFetch } from './watched-fetch.js'

const elements = Object.fromEntries(
  [...document.querySelectorAll('[id]')].map((element) => [element.id, element]),
)
/** Names this page for the server, which cuts only the sockets of the page that asks for it. */
const pageName = [...crypto.getRandomValues(new Uint8Array(10))].map((byte) => byte.toString(36)).join('')
const headers = { 'Demo-Page': pageName }
const fetchJson = async (path, init) => (await fetch(path, { ...init, headers })).json()

const log = createLog(elements.happened)
const transcript = createTranscript(elements.turns)

/** The connection that the page shows. A new one takes its place when the user starts again. */
let current
let cuts = 0

async function start() {
  const connection = {
    controller: new AbortController(),
    received: createReceived(),
    peer: undefined,
    sessionId: undefined,
    isWorking: false,
    isCut: false,
    lastReplay: 0,
    hasEnded: false,
  }
  current = connection
  showState('connecting', 'Starting', 'Starting the agent.')
  try {
    const { agent, cwd } = await fetchJson('record')
    write(elements.source, `Agent: ${agent}`)
    await connect(connection, cwd)
    showReady()
  } catch (error) {
    await end(connection, error)
  }
}

async function connect(connection, cwd) {
  const { controller, received } = connection
  const stream = createAcpHttpStream(new URL('acp', location.href), {
    headers,
    signal: controller.signal,
    fetch: createWatchedFetch(networkListener(connection)),
    retryMs: 500,
    maxRetryMs: 2000,
    onRetry({ attempt, delayMs }) {
      if (!connection.isCut) return
      write(elements['state-text'], `Retrying in ${seconds(delayMs)} (attempt ${attempt + 1}).`)
    },
  })
  const peer = createPeer(stream, {
    onNotification(method, params) {
      if (method === 'session/update') {
        const { isReplayed, isLast } = received.add(params.update)
        transcript.addUpdate(params.update, isReplayed)
        if (isLast) showCaughtUp(connection)
      } else if (method === '_resumable_bus/state_resync_required') {
        transcript.addError(
          'Some messages were lost.',
          'The bridge no longer retains everything sent while you were disconnected.',
        )
      }
      showCounts()
    },
    onRequest(method, params, signal) {
      const { isReplayed, isLast } = received.add()
      const isPermission = method === 'session/request_permission'
      const outcome = isPermission ? transcript.askPermission(params, signal, isReplayed) : undefined
      if (isLast) showCaughtUp(connection)
      showCounts()
      return outcome
    },
  })
  peer.ended.catch((error) => end(connection, error))
  await peer.request('initialize', { protocolVersion: 1, clientCapabilities: {} })
  const { sessionId } = await peer.request('session/new', { cwd, mcpServers: [] })
  connection.peer = peer
  connection.sessionId = sessionId
}

async function prompt(text) {
  const connection = current
  const { peer, sessionId, received } = connection
  const before = { cuts, replayed: received.replayed }
  connection.isWorking = true
  elements.hint?.remove()
  transcript.addPrompt(text)
  showWorking()
  try {
    const answer = await peer.request('session/prompt', { sessionId, prompt: [{ type: 'text', text }] })
    connection.isWorking = false
    await showResult(received, answer.stopReason, cuts - before.cuts, received.replayed - before.replayed)
  } catch (error) {
    connection.isWorking = false
    if (connection.hasEnded) return
    transcript.addError('The agent could not respond.', error.message)
  }
  showReady()
}

/** The connection has ended, and with it the agent. */
async function end(connection, error) {
  if (connection.hasEnded) return
  connection.hasEnded = true
  connection.controller.abort()
  transcript.withdrawQuestions()
  const { fault } = await fetchJson('fault').catch(() => ({ fault: 'The server is not responding.' }))
  const text = fault ?? error.message
  showState('evicted', 'No agent', text)
  log.add({ kind: 'error', title: 'The connection has ended', text })
  transcript.addError('The connection has ended.', text, { name: 'Start again', act: start })
}

async function cut() {
  cuts += 1
  showCounts()
  try {
    const { awayMs } = await fetchJson('cut', { method: 'POST' })
    log.add({ kind: 'action', title: 'You disconnected', text: `for ${seconds(awayMs)}` })
  } catch {
    // The server does not answer. The stream notices that, too.
  }
}

/** Shows what happens on the network. */
function networkListener(connection) {
  const { received } = connection
  return {
    onResponse({ name, status, cursor }) {
      const answer = status === 0 ? 'no response, retried' : `${status}`
      const resumed =
        cursor === undefined || cursor === '0' ? '' : `, Last-Event-ID ${cursor.split(':').at(-1)}`
      const kind = status === 0 || status >= 400 ? 'warning' : 'note'
      log.add({ kind, title: name, text: `${answer}${resumed}` })
    },
    onCut() {
      connection.isCut = true
      transcript.markCut()
      log.add({ kind: 'warning', title: 'The stream was interrupted', text: '' })
      showState('lost', 'Disconnected', 'The agent keeps running, and the bridge retains its output.')
    },
    onReplay() {
      connection.isCut = false
      received.replayStarted()
      transcript.markReplay()
      showState('replaying', 'Replaying', 'Missed messages come first, each once.')
    },
    onReplayed(count) {
      received.replayEnded(count)
      connection.lastReplay = count
      log.add({ kind: 'replay', title: 'Replay complete', text: counted(count, 'message') })
      if (received.hasCaughtUp) showCaughtUp(connection)
    },
  }
}

function showCaughtUp({ lastReplay, isWorking }) {
  transcript.markLive(lastReplay)
  if (isWorking) showWorking()
  else showReady()
}

/** Compares what has come with what the server has recorded of the agent. */
async function showResult(received, stopReason, cutsInTurn, replayedInTurn) {
  const record = await fetchJson('record')
  const isComplete = received.isComplete(record)
  const state = stopReason === 'end_turn' ? 'Complete' : `Stopped (${stopReason.replaceAll('_', ' ')})`
  const all = isComplete ? 'all received, once and in order' : `${number(received.updates)} received`
  const afterCuts =
    cutsInTurn > 0
      ? `. After ${counted(cutsInTurn, 'disconnect')}, ${number(replayedInTurn)} were replayed`
      : ''
  const sent = counted(record.updates, 'update')
  transcript.addResult(`${state}. The agent has sent ${sent}: ${all}${afterCuts}.`, isComplete)
  write(elements.missing, number(record.updates - received.updates))
  elements.missing.parentElement.classList.toggle('bad', !isComplete)
}

function showCounts() {
  write(elements.updates, number(current.received.updates))
  write(elements.replayed, number(current.received.replayed))
  write(elements.cuts, number(cuts))
}

function showReady() {
  if (!current.hasEnded && !current.isCut) showState('live', 'Connected', 'Ready for a prompt.')
}

function showWorking() {
  showState('live', 'Connected', 'The agent is working.')
}

function showState(state, name, text) {
  elements.state.dataset.state = state
  write(elements['state-name'], name)
  write(elements['state-text'], text)
  const { sessionId, hasEnded, isCut, isWorking } = current
  const isUsable = sessionId !== undefined && !hasEnded
  elements.cut.disabled = !isUsable || isCut
  elements.stop.disabled = !isUsable || !isWorking
  elements.send.disabled = !isUsable || isWorking
}

elements.cut.addEventListener('click', cut)
elements.stop.addEventListener('click', () => {
  current.peer.notify('session/cancel', { sessionId: current.sessionId })
  transcript.withdrawQuestions()
})
elements.ask.addEventListener('submit', (event) => {
  event.preventDefault()
  const text = elements.prompt.value.trim()
  if (text === '' || elements.send.disabled) return
  elements.prompt.value = ''
  prompt(text)
})
elements.prompt.addEventListener('keydown', (event) => {
  if (event.key !== 'Enter' || event.shiftKey || event.isComposing) return
  event.preventDefault()
  elements.ask.requestSubmit()
})

// The agent ends with the page. A page that the browser brings back from its cache needs a new one.
addEventListener('pagehide', () => current.controller.abort())
addEventListener('pageshow', ({ persisted }) => {
  if (persisted) location.reload()
})

start()
