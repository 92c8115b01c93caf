/* An agent of either protocol version whose work the test directs. Its processes share one stored session. */

import type { AgentContext, MessageStream } from '../../../../src/integrations/acp/index.ts'
import type { Message } from '../../../support/acp/agent.ts'
import { CHUNKS, type Version, View } from './view.ts'

export const SESSION = 's'

export const textBlock = (text: string) => ({ type: 'text', text })

export interface ModelAgentOptions {
  /** Version 1: repeats each prompt, in one chunk or in one per character. */
  echo?: 'whole' | 'pieces' | undefined
}

/** Updates that an agent does not store as history. */
const TRANSIENT =
  /^(notice|(state|usage|session_info|config_option|available_commands|current_mode|prompt_suggestions)_update)$/

export class ModelAgent {
  /** What a client shows that has received everything. */
  readonly view: View
  /** The messages to all processes. */
  readonly received: Message[] = []
  /** One for each process that was started. */
  readonly signals: AbortSignal[] = []
  /** Return true to keep the agent from handling a message. */
  intercept: (message: Message) => boolean = () => false
  isWorking = false
  readonly #version: Version
  readonly #echo: ModelAgentOptions['echo']
  readonly #history: { sessionId: string; update: Message }[] = []
  /** Like real agents, it cannot replay a running turn. */
  #storedLength = 0
  #output: ReadableStreamDefaultController<Message> | undefined
  #pendingPrompts: Message[] = []
  #ids = 0
  #messageId = 'm0'

  constructor(version: Version, { echo }: ModelAgentOptions = {}) {
    this.#version = version
    this.#echo = echo
    this.view = new View(version)
  }

  get isRunning(): boolean {
    return this.signals.some(({ aborted }) => !aborted)
  }

  /** The agent's own messages go to the newest process. */
  readonly connect = ({ signal }: AgentContext): MessageStream => {
    this.signals.push(signal)
    this.#pendingPrompts = []
    this.#setWorking(false)
    if (this.#version === 2) this.view.apply(SESSION, { sessionUpdate: 'state_update', state: 'idle' })
    let output: ReadableStreamDefaultController<Message>
    const stop = () => {
      if (this.#output === output) this.#output = undefined
    }
    signal.addEventListener('abort', stop)
    return {
      readable: new ReadableStream<Message>({
        start: (controller) => {
          output = controller
          this.#output = controller
        },
        cancel: stop,
      }),
      writable: new WritableStream<Message>({
        write: (message) => {
          this.received.push(message)
          if (this.#output === output && !this.intercept(message)) this.handle(message)
        },
      }),
    }
  }

  calls(method: string): Message[] {
    return this.received.filter((message) => message.method === method)
  }

  responsesTo(id: string): Message[] {
    return this.received.filter((message) => message.method === undefined && message.id === id)
  }

  send(message: Message): void {
    this.#output?.enqueue(structuredClone({ jsonrpc: '2.0', ...message }))
  }

  update(update: Message, sessionId = SESSION): void {
    this.#store(update, sessionId)
    this.#notify(update, sessionId)
  }

  /** Continues the agent message of the current turn. */
  say(text: string): void {
    const id = this.#version === 2 && { messageId: this.#messageId }
    this.update({ sessionUpdate: 'agent_message_chunk', ...id, content: textBlock(text) })
  }

  /** Version 2 only: version 1 reports no state. */
  setState(state: string, fields: object = {}): void {
    if (this.#version === 1) return
    this.#setWorking(state !== 'idle')
    this.update({ sessionUpdate: 'state_update', state, ...fields })
  }

  finish(stopReason = 'end_turn', fields: object = {}): void {
    this.#setWorking(false)
    this.setState('idle', { stopReason, ...fields })
    for (const { id } of this.#pendingPrompts.splice(0)) this.send({ id, result: { stopReason } })
  }

  /** Returns the ID of the request. */
  request(method: string, params: object): string {
    const id = `agent ${++this.#ids}`
    this.send({ id, method, params: { sessionId: SESSION, ...params } })
    return id
  }

  requestPermission(toolCall?: Message): string {
    this.setState('requires_action')
    const update = this.view.applyRequest({ sessionId: SESSION, toolCall })
    if (update) this.#history.push({ sessionId: SESSION, update })
    const subject = toolCall && { subject: { type: 'tool_call', toolCall } }
    return this.request('session/request_permission', {
      ...(this.#version === 2
        ? { title: 'Run it?', ...subject }
        : { toolCall: toolCall ?? { toolCallId: 'call' } }),
      options: [
        { optionId: 'yes', name: 'Yes', kind: 'allow_once' },
        { optionId: 'no', name: 'No', kind: 'reject_once' },
      ],
    })
  }

  handle(message: Message): void {
    const { id, method } = message
    const respond = (result: object) => this.send({ id, result })
    if (method === 'initialize') {
      respond(
        this.#version === 2
          ? { protocolVersion: 2, info: { name: 'model', version: '1' }, capabilities: { session: {} } }
          : { protocolVersion: 1, agentCapabilities: { loadSession: true } },
      )
    } else if (method === 'session/new') {
      this.view.opened(SESSION, this.#settings())
      respond({ sessionId: SESSION, ...this.#settings() })
    } else if (method === 'session/load' || method === 'session/resume') this.#open(message)
    else if (method === 'session/prompt') this.#prompt(message)
    else if (method === 'session/list') respond({ sessions: [{ sessionId: SESSION, cwd: '/project' }] })
    else if (method === 'session/cancel') {
      if (this.isWorking) this.finish('cancelled')
    } else if (method !== undefined && id !== undefined) respond({})
  }

  #setWorking(isWorking: boolean): void {
    if (!this.isWorking) this.#storedLength = this.#history.length
    this.isWorking = isWorking
  }

  #settings(): object {
    const { configOptions, availableCommands, mode = 'ask' } = this.view.session(SESSION).values
    const availableModes = ['ask', 'code'].map((id) => ({ id, name: id }))
    return this.#version === 2
      ? { ...(configOptions && { configOptions }), ...(availableCommands && { availableCommands }) }
      : { ...(configOptions && { configOptions }), modes: { currentModeId: mode, availableModes } }
  }

  #prompt(message: Message): void {
    const { prompt } = message.params
    this.#messageId = `m${++this.#ids}`
    if (this.#version === 2) {
      const messageId = `u${this.#ids}`
      this.update({ sessionUpdate: 'user_message', messageId, content: prompt })
      this.send({ id: message.id, result: { messageId } })
      if (!this.isWorking) this.setState('running')
      return
    }
    this.#setWorking(true)
    this.#pendingPrompts.push(message)
    const chunk = { sessionUpdate: 'user_message_chunk', messageId: `prompt ${this.#ids}` }
    for (const content of prompt) {
      this.#store({ ...chunk, content }, SESSION)
      const pieces = this.#echo === 'pieces' ? [...content.text].map(textBlock) : [content]
      for (const content of this.#echo ? pieces : []) this.#notify({ ...chunk, content })
    }
  }

  #open({ id, method, params: { sessionId, replayFrom } }: Message): void {
    if (sessionId !== SESSION) this.send({ id, error: { code: -32002, message: 'Resource not found' } })
    else if (replayFrom && replayFrom.type !== 'start') {
      this.send({ id, error: { code: -32602, message: 'Invalid params' } })
    } else {
      const replayed = method === 'session/load' || replayFrom ? this.#replay() : []
      if (this.#version === 2) this.#sendStates(replayed.length > 0 ? replayed : [SESSION])
      this.send({ id, result: this.#settings() })
    }
  }

  /** Returns the sessions that were replayed. */
  #replay(): string[] {
    const sessions = new Set([SESSION])
    const emptied = new Set<string>()
    for (const { sessionId, update } of this.#history.slice(
      0,
      this.isWorking ? this.#storedLength : undefined,
    )) {
      if (update.sessionUpdate === 'subagent_update') sessions.add(update.sessionId)
      const chunk = CHUNKS[update.sessionUpdate]
      if (this.#version === 2) {
        const key = [sessionId, chunk?.upsert ?? update.sessionUpdate, idOf(update)].join()
        if (chunk && !emptied.has(key)) {
          this.#notify(
            { sessionUpdate: chunk.upsert, [chunk.id]: idOf(update), [chunk.field]: null },
            sessionId,
          )
        }
        emptied.add(key)
      }
      this.#notify(update, sessionId)
    }
    if (this.#version === 2) for (const id of sessions) this.#notify({ sessionUpdate: 'replay_complete' }, id)
    return [...sessions]
  }

  #sendStates(sessions: string[]): void {
    for (const sessionId of sessions) {
      const { timeline, values } = this.view.session(sessionId)
      for (const { type, id, state = null, capabilities = null } of timeline) {
        if (type !== 'subagent_update') continue
        this.#notify({ sessionUpdate: type, sessionId: id, state, capabilities }, sessionId)
      }
      this.#notify({ sessionUpdate: 'state_update', state: 'idle', ...values.state }, sessionId)
    }
  }

  #store(update: Message, sessionId: string): void {
    this.view.apply(sessionId, update)
    if (!TRANSIENT.test(update.sessionUpdate)) this.#history.push({ sessionId, update })
  }

  #notify(update: Message, sessionId = SESSION): void {
    this.send({ method: 'session/update', params: { sessionId, update } })
  }
}

const idOf = (update: Message) =>
  update.messageId ?? update.toolCallId ?? update.terminalId ?? update.compactionId
