// Manual: docs/guides/acp.md
import {
  ContentBlock,
  client,
  PROTOCOL_VERSION,
  RequestPermissionSubject,
  SessionConfigOption,
  SessionUpdate,
  type ToolCallUpdate,
} from '@agentclientprotocol/sdk/experimental/v2'
import { createAcpWebSocketStream } from 'resumable-bus/acp'
import * as view from './view.js'

const setup = { cwd: '/home/me/project' }
const calls = new Map<string, view.ToolCall>()
let sessionId = ''
let opened: Promise<void>
let hasMoved = false

const app = client({ name: 'page' })
app.onRequest(
  'session/request_permission',
  async ({ params: { title, description, subject, options }, signal }) => {
    const call =
      subject && RequestPermissionSubject.isToolCall(subject)
        ? updateCall(subject.toolCall)
        : { rawInput: subject }
    const heading = description ? `${title}\n${description}` : title
    return { outcome: await view.askPermission({ ...call, title: heading }, options, signal) }
  },
)
app.onNotification('session/update', ({ params: { update } }) => {
  const role = update.sessionUpdate.startsWith('user') ? 'user' : 'agent'
  if (SessionUpdate.isUserMessage(update) || SessionUpdate.isAgentMessage(update)) {
    if (update.content !== undefined)
      view.setText(role, update.messageId, (update.content ?? []).map(textOf).join(''))
  } else if (SessionUpdate.isUserMessageChunk(update) || SessionUpdate.isAgentMessageChunk(update)) {
    view.appendText(role, update.messageId, textOf(update.content))
  } else if (SessionUpdate.isToolCallUpdate(update)) updateCall(update)
  else if (SessionUpdate.isStateUpdate(update)) view.showTurn(update as view.Turn)
  else if (SessionUpdate.isConfigOptionUpdate(update)) showModes(update)
})

const textOf = (block: ContentBlock) => (ContentBlock.isText(block) ? block.text : `[${block.type}]`)

function updateCall(update: ToolCallUpdate) {
  const call = { ...calls.get(update.toolCallId), ...update }
  calls.set(update.toolCallId, call)
  view.showToolCall(call)
  return call
}

function onBridge<Params>(name: string, handle: (params: Params) => void) {
  app.onNotification(
    `_resumable_bus/${name}`,
    (params) => params as Params,
    ({ params }) => handle(params),
  )
}
onBridge('history', () => {
  view.clear()
  calls.clear()
})
onBridge('state_resync_required', ({ reason }: { reason: string }) => {
  if (reason === 'transcript_truncated') view.notify('history', 'Older messages are missing for now.')
  else if (reason === 'history_available' || reason === 'session_reopened') view.notify('history')
  if (reason === 'session_moved') offerToMove()
  else if (reason === 'session_reopened' || !hasMoved) void open()
})
onBridge('session_expired', () => {
  forget()
  if (!hasMoved) void open()
})

const stream = createAcpWebSocketStream('/acp', {
  state: sessionStorage,
  onRetry: () => view.notify('connection', 'Reconnecting…'),
  onOpen: () => view.notify('connection'),
})
const connection = app.connect(stream)
const { agent } = connection
const initialized = agent.request('initialize', {
  protocolVersion: PROTOCOL_VERSION,
  info: { name: 'page', version: '1' },
})
initialized.catch((error) => {
  view.notify('session', `Could not connect: ${error.message}`)
  connection.close()
})
void connection.closed.then(() => {
  view.showTurn({ state: 'idle' })
  view.notify('connection', 'The agent is not connected.', 'Reload', () => location.reload())
})
view.onStop(() => agent.notify('session/cancel', { sessionId }))
void open()

function open() {
  const wasMoved = hasMoved
  hasMoved = false
  view.notify('session')
  opened = initialized.then(resumeOrCreate)
  opened.catch((error) => {
    if (wasMoved || error.data?.code === 'session_in_use') offerToMove()
    else if (!hasMoved && !connection.signal.aborted)
      view.notify('session', `The conversation could not be opened: ${error.message}`, 'Retry', open)
  })
  return opened
}

async function resumeOrCreate() {
  sessionId = stream.sessions.at(-1) ?? ''
  try {
    if (sessionId)
      return showModes(
        await agent.request('session/resume', { ...setup, sessionId, replayFrom: { type: 'start' } }),
      )
  } catch (error) {
    if (stream.sessions.includes(sessionId)) throw error // it still exists
    forget()
  }
  const created = await agent.request('session/new', setup)
  sessionId = created.sessionId
  showModes(created)
}

/** Loading a moved session takes it from the other device, so the user decides. */
function offerToMove() {
  hasMoved = true
  view.notify('session', 'This conversation is open on another device.', 'Continue here', open)
}

function forget() {
  view.clear()
  view.showTurn({ state: 'idle' })
  view.notify('turn')
  view.notify('history', 'The agent no longer has the last conversation.', 'OK', () => view.notify('history'))
}

function showModes({ configOptions }: { configOptions?: SessionConfigOption[] | null }) {
  const option = configOptions?.find(({ configId, category }) => configId === 'mode' || category === 'mode')
  if (!option || !SessionConfigOption.isSelect(option)) return
  const { configId, currentValue, options } = option
  view.offerModes(currentValue, options, (value) =>
    agent.request('session/set_config_option', { sessionId, configId, type: 'id', value }).then(showModes),
  )
}

/** Rejects if the prompt fails, as after a lost mode. Leave it to the user to send it again. */
export async function ask(text: string) {
  if (hasMoved) throw new Error('This conversation has moved to another device')
  await opened.catch(open) // retry after a temporary failure
  await agent.request('session/prompt', { sessionId, prompt: [{ type: 'text', text }] })
}

/** Call this at logout, or the next user's page tries to open this session. */
export function logOut() {
  connection.close()
  sessionStorage.clear()
  view.clear()
}
