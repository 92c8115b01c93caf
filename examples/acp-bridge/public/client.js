/** Shows a conversation in a transcript, on both pages. `attachSession` opens it and keeps it correct. */
import { attachSession } from '/dist/acp.js'
import { createApp } from './json-rpc.js'

/**
 * @param {object} stream What `createAcpHttpStream` or `createAcpWebSocketStream` returns.
 * @param {object} transcript What `createTranscript` returns.
 * @param {object} options
 * @param {string} options.cwd
 * @param {string | undefined} options.sessionId
 * @param {(state: object) => void} options.onChange
 * @param {(result: object) => void} options.onInitialized
 * @param {(message: object) => void} [options.onHandled] Called after each notification or request of the agent.
 */
export function attach(stream, transcript, { cwd, sessionId, onChange, ...handlers }) {
  const app = createApp({
    ...handlers,
    onNotification(method, params) {
      if (method === '_resumable_bus/answer_ignored') transcript.showIgnored(params)
      // A subagent has a session of its own, which these pages do not show.
      if (method === 'session/update' && params.sessionId === session.state.sessionId)
        transcript.update(params.update)
    },
    onRequest(method, params, signal, id) {
      if (method !== 'session/request_permission') return undefined
      return transcript.askPermission(
        id,
        params.title ?? params.toolCall?.title ?? '',
        params.options,
        signal,
      )
    },
  })
  const session = attachSession(app, stream, {
    name: 'resumable-bus-example',
    cwd,
    sessionId,
    // An agent without version 2 responds with 1, and reads `clientCapabilities`.
    initialize: { protocolVersion: 2, clientCapabilities: {} },
    onReset: transcript.clear,
    onChange(state) {
      if (state.status === 'gone') {
        void session.open()
        transcript.addError('This is a new conversation.', 'The agent no longer has the last one.')
        return
      }
      transcript.showLoading(state.status === 'loading')
      if (state.status !== 'loading' && state.turn.state !== 'running') transcript.abandonCalls()
      transcript.showNotice(...noticeOf(state, cwd, session.open))
      onChange(state)
    },
  })
  return session
}

function noticeOf({ status, sessionId, error, turn, isIncomplete }, cwd, act) {
  if (status === 'moved')
    return ['This conversation has moved.', error.message, { name: 'Continue here', act }]
  if (status === 'failed') {
    const title = sessionId
      ? 'The conversation could not be opened.'
      : `No conversation could be started in ${cwd}.`
    return [title, error.message, { name: 'Retry', act }]
  }
  if (status === 'closed') return []
  if (turn.error) return ['The last turn failed.', turn.error.message]
  if (turn.state === 'interrupted') return ['The last turn may have been interrupted.', '']
  return isIncomplete
    ? ['Older messages are missing.', 'Neither the bridge nor the agent can supply them.']
    : []
}
