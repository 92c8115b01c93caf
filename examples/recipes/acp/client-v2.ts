// Manual: docs/guides/acp.md
import {
  ContentBlock,
  client,
  PROTOCOL_VERSION,
  SessionUpdate,
} from '@agentclientprotocol/sdk/experimental/v2'
import { createAcpWebSocketStream } from 'resumable-bus/acp'

const stream = createAcpWebSocketStream('/acp', { state: sessionStorage })
const view = document.body.appendChild(document.createElement('pre'))
const moveButton = Object.assign(document.createElement('button'), { textContent: 'Continue here' })
moveButton.onclick = () => open().catch(() => view.after(moveButton))
const messages = new Map<string, string>()
const textOf = (block: ContentBlock) => (ContentBlock.isText(block) ? block.text : '')
const render = () => view.replaceChildren([...messages.values()].join('\n'))

const app = client({ name: 'mine' })
app.onRequest('session/request_permission', () => ({ outcome: { outcome: 'cancelled' } })) // ask the user
app.onNotification('session/update', ({ params: { update } }) => {
  if (SessionUpdate.isUserMessage(update) || SessionUpdate.isAgentMessage(update)) {
    if (update.content !== undefined)
      messages.set(update.messageId, (update.content ?? []).map(textOf).join(''))
  } else if (SessionUpdate.isUserMessageChunk(update) || SessionUpdate.isAgentMessageChunk(update)) {
    messages.set(update.messageId, (messages.get(update.messageId) ?? '') + textOf(update.content))
  } else if (SessionUpdate.isStateUpdate(update)) view.ariaBusy = `${update.state !== 'idle'}`
  render()
})
app.onNotification(
  '_resumable_bus/history',
  (params) => params,
  () => messages.clear(),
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
    messages.clear()
    report('The agent no longer has that conversation.')
    if (!moveButton.isConnected) void open()
  },
)

const { agent, closed } = app.connect(stream)
void closed.then(() => report('The agent has stopped. Reload the page.'))
await agent.request('initialize', { protocolVersion: PROTOCOL_VERSION, info: { name: 'mine', version: '1' } })
let opened: Promise<string>
void open()

function open(): Promise<string> {
  moveButton.remove()
  opened = resumeOrCreate()
  opened.catch(() => report('The conversation could not be opened.'))
  return opened
}

async function resumeOrCreate(): Promise<string> {
  const cwd = '/home/me/project'
  const sessionId = stream.sessions.at(-1)
  if (sessionId) {
    try {
      await agent.request('session/resume', { sessionId, cwd, replayFrom: { type: 'start' } })
      return sessionId
    } catch (error) {
      if (stream.sessions.includes(sessionId)) throw error // it still exists
      report('The agent no longer has the last conversation.')
    }
  }
  return (await agent.request('session/new', { cwd })).sessionId
}

function report(problem: string) {
  messages.set(`problem ${messages.size}`, `(${problem})`)
  view.ariaBusy = 'false'
  render()
}

export async function ask(text: string) {
  if (moveButton.isConnected) throw new Error('This conversation has moved to another device')
  opened = opened.catch(open) // retry after a temporary failure
  await agent.request('session/prompt', { sessionId: await opened, prompt: [{ type: 'text', text }] })
}
