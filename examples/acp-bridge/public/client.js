/**
 * The ACP client of both pages: negotiates the protocol version, opens sessions, and passes what happens in each to its view.
 *
 * @typedef {object} View
 * @property {() => void} clear The history follows.
 * @property {(response: Promise<object>) => Promise<object>} whileLoading
 * @property {(update: object) => void} update
 * @property {(isWorking: boolean, stopReason?: string) => void} setWorking May repeat the current state.
 * @property {(title: string, options: object[], signal: AbortSignal) => Promise<object>} askPermission
 * @property {() => void} cancelPermissions
 * @property {(title: string, text: string, action?: { name: string, act: () => void }) => Element} addError
 */
import { createPeer } from './json-rpc.js'

const INFO = { name: 'resumable-bus-example', version: '1.0.0' }

/**
 * @param {object} stream What `createAcpHttpStream` or `createAcpWebSocketStream` returns.
 * @param {object} options
 * @param {string} options.cwd
 * @param {(message: object) => void} [options.onHandled] Called after each notification or request of the agent.
 */
export async function connect(stream, { cwd, onHandled }) {
  const sessions = new Map()
  const peer = createPeer(stream, {
    onHandled,
    onNotification: (method, params) => sessions.get(params?.sessionId)?.receive(method, params),
    onRequest(method, params, signal) {
      if (method !== 'session/request_permission') return undefined
      // A subagent asks in a session of its own, which these pages do not show.
      const session = sessions.get(params.sessionId) ?? [...sessions.values()].at(-1)
      return session?.view.askPermission(params.title ?? params.toolCall?.title ?? '', params.options, signal)
    },
  })

  // An agent without version 2 responds with 1, and reads `clientCapabilities`.
  const offer = { protocolVersion: 2, info: INFO, clientCapabilities: {} }
  const { protocolVersion: version } = await peer.request('initialize', offer)
  if (version !== 1 && version !== 2) throw new Error(`The agent speaks protocol version ${version}.`)
  const setup = { cwd, mcpServers: [] }

  const add = (id, view) => {
    sessions.set(id, new Session({ peer, version, setup, id, view }))
    return sessions.get(id)
  }

  return {
    version,
    /** Rejects when the connection has ended. */
    ended: peer.ended,
    async createSession(view) {
      const { sessionId } = await peer.request('session/new', setup)
      return add(sessionId, view)
    },
    /** Resolves with undefined if the session no longer exists. Rejects if it is only unavailable for now. */
    async loadSession(id, view) {
      const session = add(id, view)
      try {
        await session.load()
        return session
      } catch (error) {
        sessions.delete(id)
        if (stream.sessions.includes(id)) throw error
        return undefined
      }
    },
  }
}

class Session {
  #peer
  #version
  #setup
  /** Version 2 forbids two replays of a session at once. */
  #loading = Promise.resolve()
  /** Version 1: the view already has this page's prompt, which some agents echo. */
  #skipsEcho = false
  /** Shown while another agent has the session. Loading would take it from there, so the user decides. */
  #moveOffer

  constructor({ peer, version, setup, id, view }) {
    this.#peer = peer
    this.#version = version
    this.#setup = setup
    this.id = id
    /** @type {View} */
    this.view = view
  }

  /** The bridge sends the history, the state of the turn and pending permission requests. Live updates follow. */
  load() {
    const params = { ...this.#setup, sessionId: this.id }
    const request = () => {
      if (this.#moveOffer) return undefined
      const response =
        this.#version === 2
          ? this.#peer.request('session/resume', { ...params, replayFrom: { type: 'start' } })
          : this.#peer.request('session/load', params)
      return this.view.whileLoading(response)
    }
    this.#loading = this.#loading.then(request, request)
    return this.#loading
  }

  async prompt(text) {
    const content = { type: 'text', text }
    const response = this.#peer.request('session/prompt', { sessionId: this.id, prompt: [content] })
    try {
      // In version 2, the agent echoes the prompt and reports its state.
      await (this.#version === 2 ? response : this.#showTurn(content, response))
    } catch (error) {
      this.view.addError('The agent could not respond.', error.message)
    }
  }

  cancel() {
    this.#peer.notify('session/cancel', { sessionId: this.id })
    // In version 2, the agent cancels its own requests.
    if (this.#version === 1) this.view.cancelPermissions()
  }

  receive(method, { update, state, stopReason, reason }) {
    const { view } = this
    switch (method) {
      case 'session/update':
        if (update.sessionUpdate === 'state_update')
          view.setWorking(update.state !== 'idle', update.stopReason)
        else if (!(this.#skipsEcho && update.sessionUpdate === 'user_message_chunk')) view.update(update)
        break
      // Version 1: a turn that another tab, or this one before a reload, has started.
      case '_resumable_bus/turn':
        view.setWorking(state !== 'idle', stopReason)
        break
      case '_resumable_bus/history':
        this.#skipsEcho = false
        view.clear()
        if (this.#moveOffer) this.#offerMove()
        break
      case '_resumable_bus/state_resync_required':
        if (reason === 'session_reopened') this.#withdrawOffer()
        if (reason === 'session_moved') this.#offerMove()
        else if (reason === 'transcript_truncated')
          view.addError('Older messages are missing.', 'The history is too long.')
        else this.load().catch((error) => view.addError('Some messages were lost.', error.message))
        break
      case '_resumable_bus/session_expired':
        view.setWorking(false)
        view.addError('The session has expired.', 'Reload the page to continue.')
        break
    }
  }

  #offerMove(text = 'It was opened on another device.') {
    const act = () => {
      this.#withdrawOffer()
      this.load().catch((error) => this.#offerMove(error.message))
    }
    this.#withdrawOffer()
    this.view.setWorking(false)
    this.#moveOffer = this.view.addError('This conversation has moved.', text, { name: 'Continue here', act })
  }

  #withdrawOffer() {
    this.#moveOffer?.remove()
    this.#moveOffer = undefined
  }

  /** Version 1: the page shows its own prompt, and the response ends the turn. */
  async #showTurn(content, response) {
    this.view.update({ sessionUpdate: 'user_message_chunk', messageId: crypto.randomUUID(), content })
    this.view.setWorking(true)
    this.#skipsEcho = true
    let stopReason
    try {
      stopReason = (await response).stopReason
    } finally {
      this.#skipsEcho = false
      this.view.setWorking(false, stopReason)
    }
  }
}
