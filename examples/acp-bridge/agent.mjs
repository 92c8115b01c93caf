/** An ACP agent over stdio, written with the official SDK. It speaks protocol versions 1 and 2, or only version 1 with `--v1`. */
import { statSync } from 'node:fs'
import { Readable, Writable } from 'node:stream'
import * as v1 from '@agentclientprotocol/sdk'
import * as v2 from '@agentclientprotocol/sdk/experimental/v2'
import { runTurn } from './turn.mjs'

const INFO = { name: 'acp-bridge-example', title: 'the example agent', version: '1.0.0' }

/** Sessions are held in memory, so they end with this process. */
const sessions = new Map()

function createSession({ params: { cwd } }) {
  if (!statSync(cwd, { throwIfNoEntry: false })?.isDirectory())
    throw v1.RequestError.invalidParams({ cwd }, `the folder ${cwd} does not exist`)
  const sessionId = crypto.randomUUID()
  sessions.set(sessionId, { cwd, turn: undefined, queue: Promise.resolve(), history: [], state: 'idle' })
  return { sessionId }
}

function sessionOf({ sessionId }) {
  const session = sessions.get(sessionId)
  if (session === undefined) throw v1.RequestError.resourceNotFound(sessionId)
  return session
}

/** Runs `work` after the session's earlier turns, with a signal that `cancel` aborts. */
function enqueue(session, work) {
  const result = session.queue.then(() => {
    session.turn = new AbortController()
    return work(session.turn.signal)
  })
  session.queue = result.catch(() => {})
  return result
}

function cancel({ params }) {
  sessions.get(params.sessionId)?.turn?.abort()
}

/** Version 1: the response to the prompt ends the turn. */
async function promptV1({ params, client }) {
  const { sessionId, prompt } = params
  const session = sessionOf(params)
  const update = (update) => client.notify('session/update', { sessionId, update })
  const proposeToolCall = async (toolCall, options) => {
    await update({ sessionUpdate: 'tool_call', ...toolCall })
    return client.request('session/request_permission', { sessionId, toolCall, options })
  }
  const { cwd } = session
  return {
    stopReason: await enqueue(session, (signal) => runTurn(prompt, { cwd, update, proposeToolCall }, signal)),
  }
}

/** Version 2: the agent echoes the prompt and responds as the turn starts. The state `idle` ends the turn. */
function promptV2({ params, client }) {
  const { sessionId, prompt } = params
  const session = sessionOf(params)
  const notify = (update) => client.notify('session/update', { sessionId, update })
  const update = (update) => {
    session.history.push(update)
    return notify(update)
  }
  const setState = (state, details) => {
    session.state = state
    return notify({ sessionUpdate: 'state_update', state, ...details })
  }

  return new Promise((respond) => {
    enqueue(session, async (signal) => {
      const proposeToolCall = async (toolCall, options) => {
        await update({ sessionUpdate: 'tool_call_update', ...toolCall })
        await setState('requires_action')
        const request = {
          sessionId,
          title: toolCall.title,
          subject: { type: 'tool_call', toolCall },
          options,
        }
        const response = await client.request('session/request_permission', request, {
          cancellationSignal: signal,
        })
        await setState('running')
        return response
      }
      const messageId = crypto.randomUUID()
      await update({ sessionUpdate: 'user_message', messageId, content: prompt })
      respond({ messageId })
      await setState('running')
      const end = await runTurn(prompt, { cwd: session.cwd, update, proposeToolCall }, signal).then(
        (stopReason) => ({ stopReason }),
        ({ message }) => ({ stopReason: 'error', error: { code: -32603, message } }),
      )
      await setState('idle', end)
    })
  })
}

async function resumeV2({ params, client }) {
  const { history, state } = sessionOf(params)
  const replay = params.replayFrom
    ? [...history.flatMap(resetBeforeChunks()), { sessionUpdate: 'replay_complete' }]
    : []
  const updates = [...replay, { sessionUpdate: 'state_update', state }]
  // All are sent at once, so that no live update comes between them.
  await Promise.all(
    updates.map((update) => client.notify('session/update', { sessionId: params.sessionId, update })),
  )
  return {}
}

/** A replay empties each message before its first chunk, since the client may already have a part of it. */
function resetBeforeChunks() {
  const seen = new Set()
  return (update) => {
    const { sessionUpdate, messageId } = update
    if (!sessionUpdate.endsWith('_chunk') || seen.has(messageId)) return [update]
    seen.add(messageId)
    return [{ sessionUpdate: sessionUpdate.replace('_chunk', ''), messageId, content: [] }, update]
  }
}

const agentV1 = v1
  .agent()
  .onRequest('initialize', () => ({ protocolVersion: 1, agentInfo: INFO }))
  .onRequest('session/new', createSession)
  .onRequest('session/prompt', promptV1)
  .onNotification('session/cancel', cancel)

const agentV2 = v2
  .agent()
  .onRequest('initialize', () => ({ protocolVersion: 2, info: INFO, capabilities: { session: {} } }))
  .onRequest('session/new', createSession)
  .onRequest('session/resume', resumeV2)
  .onRequest('session/list', () => ({
    sessions: [...sessions].map(([sessionId, { cwd }]) => ({ sessionId, cwd })),
  }))
  .onRequest('session/close', (context) => {
    cancel(context)
    return {}
  })
  .onRequest('session/prompt', promptV2)
  .onNotification('session/cancel', cancel)

const agent = process.argv.includes('--v1')
  ? agentV1
  : v2.agentProtocolRouter().withV1(agentV1).withV2(agentV2)
await agent.connect(v1.ndJsonStream(Writable.toWeb(process.stdout), Readable.toWeb(process.stdin))).closed
// The client has closed the connection. A turn may still be running.
process.exit()
