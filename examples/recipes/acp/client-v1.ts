// Manual: docs/guides/acp.md
import {
  client,
  type LoadSessionResponse,
  type NewSessionRequest,
  PROTOCOL_VERSION,
  type ToolCallUpdate,
} from '@agentclientprotocol/sdk'
import { createAcpWebSocketStream } from 'resumable-bus/acp'
import * as view from './view.js'

const setup: NewSessionRequest = { cwd: '/home/me/project', mcpServers: [] }
const calls = new Map<string, view.ToolCall>()
let sessionId = ''
let opened: Promise<void>
let hasMoved = false
let ownPrompt: string | undefined // the message that this tab has added for its running prompt

const app = client({ name: 'page' })
app.onRequest('session/request_permission', async ({ params: { toolCall, options }, signal }) => {
  const call = requestedCall(toolCall) // with what earlier updates said about it
  return { outcome: await view.askPermission(call, options, signal) }
})
app.onNotification('session/update', ({ params: { update } }) => {
  const { sessionUpdate: kind } = update
  // Some agents echo the prompt to its sender.
  if (kind === 'agent_message_chunk' || (kind === 'user_message_chunk' && !ownPrompt)) {
    const text = update.content.type === 'text' ? update.content.text : `[${update.content.type}]`
    view.appendText(kind === 'user_message_chunk' ? 'user' : 'agent', update.messageId, text)
  } else if (kind === 'tool_call' || kind === 'tool_call_update') updateCall(update)
  else if (kind === 'current_mode_update') view.showMode(update.currentModeId)
  else if (kind === 'config_option_update') showModes(update)
})

function patchedCall(update: ToolCallUpdate): view.ToolCall {
  const changes = Object.entries(update).filter(([, value]) => value != null)
  return { ...calls.get(update.toolCallId), ...Object.fromEntries(changes) }
}

function updateCall(update: ToolCallUpdate) {
  const call = patchedCall(update)
  calls.set(update.toolCallId, call)
  view.showToolCall(call)
}

/** As in the bridge's history, a request names a call that has no input yet, but adds none to the conversation. */
function requestedCall(requested: ToolCallUpdate): view.ToolCall {
  const { toolCallId, title, rawInput } = requested
  const known = calls.get(toolCallId)
  if (!known) calls.set(toolCallId, requested)
  else if (Object.keys(known.rawInput ?? {}).length === 0) updateCall({ toolCallId, title, rawInput })
  return {
    ...patchedCall(requested),
    ...(Object.keys(rawInput ?? {}).length === 0 && { rawInput: known?.rawInput }),
  }
}

function onBridge<Params>(name: string, handle: (params: Params) => void) {
  app.onNotification(
    `_resumable_bus/${name}`,
    (params) => params as Params,
    ({ params }) => handle(params),
  )
}
onBridge('turn', view.showTurn)
onBridge('history', () => {
  view.clear()
  ownPrompt = undefined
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
  clientInfo: { name: 'page', version: '1' },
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
  opened = initialized.then(loadOrCreate)
  opened.catch((error) => {
    if (wasMoved || error.data?.code === 'session_in_use') offerToMove()
    else if (!hasMoved && !connection.signal.aborted)
      view.notify('session', `The conversation could not be opened: ${error.message}`, 'Retry', open)
  })
  return opened
}

async function loadOrCreate() {
  sessionId = stream.sessions.at(-1) ?? ''
  try {
    if (sessionId) return showModes(await agent.request('session/load', { ...setup, sessionId }))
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
  ownPrompt = undefined
  view.clear()
  view.showTurn({ state: 'idle' })
  view.notify('turn')
  view.notify('history', 'The agent no longer has the last conversation.', 'OK', () => view.notify('history'))
}

function showModes({ modes, configOptions }: LoadSessionResponse) {
  const option = configOptions?.find(({ id, category }) => id === 'mode' || category === 'mode')
  if (option?.type === 'select') {
    view.offerModes(option.currentValue, option.options, (value) =>
      agent.request('session/set_config_option', { sessionId, configId: option.id, value }).then(showModes),
    )
  } else if (modes) {
    const choices = modes.availableModes.map(({ id, name }) => ({ value: id, name }))
    view.offerModes(modes.currentModeId, choices, (modeId) =>
      agent.request('session/set_mode', { sessionId, modeId }).then(() => view.showMode(modeId)),
    )
  }
}

/** Rejects if the prompt fails, as after a lost mode. Leave it to the user to send it again. */
export async function ask(text: string) {
  if (hasMoved) throw new Error('This conversation has moved to another device')
  await opened.catch(open) // retry after a temporary failure
  if (view.isRunning()) throw new Error('Wait for the end of the turn') // or the prompt would appear inside its reply
  // The sender is told of neither its prompt nor its turn.
  ownPrompt = `${Math.random()}`
  view.setText('user', ownPrompt, text)
  view.showTurn({ state: 'running' })
  try {
    const { stopReason } = await agent.request('session/prompt', {
      sessionId,
      prompt: [{ type: 'text', text }],
    })
    view.showTurn({ state: 'idle', stopReason })
  } catch (thrown) {
    const error = thrown as Error & { data?: { code?: string } }
    const code = error.data?.code
    view.showTurn({ state: 'idle', error: code === 'connection_lost' ? null : error })
    if (code === 'reopen_failed' || code === 'session_in_use') {
      if (ownPrompt) view.setText('user', ownPrompt, '')
      view.notify('turn', 'The prompt was not sent.')
    }
    throw error
  } finally {
    ownPrompt = undefined
  }
}

/** Call this at logout, or the next user's page tries to open this session. */
export function logOut() {
  connection.close()
  sessionStorage.clear()
  view.clear()
}
