// Manual: docs/guides/acp.md
import { client, type NewSessionRequest, PROTOCOL_VERSION } from '@agentclientprotocol/sdk'
import { createAcpWebSocketStream } from 'resumable-bus/acp'

const view = document.body.appendChild(document.createElement('pre'))
const moveButton = Object.assign(document.createElement('button'), { textContent: 'Continue here' })
moveButton.onclick = () => open().catch(() => view.after(moveButton))

const app = client({ name: 'mine' })
app.onRequest('session/request_permission', () => ({ outcome: { outcome: 'cancelled' } })) // ask the user
app.onNotification('session/update', ({ params: { update } }) => {
  const isMessage =
    update.sessionUpdate === 'agent_message_chunk' || update.sessionUpdate === 'user_message_chunk'
  if (isMessage && update.content.type === 'text') view.append(update.content.text)
})
app.onNotification(
  '_resumable_bus/turn',
  (params) => params as { state: string },
  ({ params }) => {
    view.ariaBusy = `${params.state === 'running'}`
  },
)
app.onNotification(
  '_resumable_bus/history',
  (params) => params,
  () => view.replaceChildren(),
)
app.onNotification(
  '_resumable_bus/state_resync_required',
  (params) => params as { reason: string },
  ({ params: { reason } }) => {
    // Loading a moved session takes it from the other device, so the user decides.
    if (reason === 'session_moved') view.after(moveButton)
    else if (reason === 'session_reopened' || !moveButton.isConnected) void open()
  },
)
app.onNotification(
  '_resumable_bus/session_expired',
  (params) => params,
  () => {
    view.replaceChildren()
    report('The agent no longer has that conversation.')
    if (!moveButton.isConnected) void open()
  },
)

const stream = createAcpWebSocketStream('/acp', { state: sessionStorage })
const { agent, closed } = app.connect(stream)
void closed.then(() => report('The agent has stopped. Reload the page.'))
await agent.request('initialize', {
  protocolVersion: PROTOCOL_VERSION,
  clientInfo: { name: 'page', version: '1' },
})
let opened: Promise<string>
void open()

function open(): Promise<string> {
  moveButton.remove()
  opened = loadOrCreate()
  opened.catch(() => report('The conversation could not be opened.'))
  return opened
}

async function loadOrCreate(): Promise<string> {
  const setup: NewSessionRequest = { cwd: '/home/me/project', mcpServers: [] }
  const sessionId = stream.sessions.at(-1)
  if (sessionId) {
    try {
      await agent.request('session/load', { ...setup, sessionId })
      return sessionId
    } catch (error) {
      if (stream.sessions.includes(sessionId)) throw error // it still exists
      report('The agent no longer has the last conversation.')
    }
  }
  return (await agent.request('session/new', setup)).sessionId
}

function report(problem: string) {
  view.append(`\n(${problem})\n`)
  view.ariaBusy = 'false'
}

export async function ask(text: string) {
  if (moveButton.isConnected) throw new Error('This conversation has moved to another device')
  opened = opened.catch(open) // retry after a temporary failure
  const sessionId = await opened
  if (view.ariaBusy === 'true') throw new Error('Wait for the end of the turn') // or the prompt would appear inside its reply
  view.append(text)
  view.ariaBusy = 'true' // the sender gets no notification of its own turn
  try {
    await agent.request('session/prompt', { sessionId, prompt: [{ type: 'text', text }] })
  } finally {
    view.ariaBusy = 'false'
  }
}
