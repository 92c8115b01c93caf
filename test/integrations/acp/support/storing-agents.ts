/* Agent processes with shared storage. Like real ones, each reads a session only if it does not have it open. */

import type { AgentContext, MessageStream } from '../../../../src/integrations/acp/index.ts'
import type { Message } from '../../../support/acp/agent.ts'
import type { Version } from './view.ts'

interface AgentProcess {
  readonly query: string
  /** The prompts of each open session. */
  readonly open: Map<string, string[]>
  readonly closed: Set<string>
  readonly signal: AbortSignal
  isLoggedIn?: boolean
  send(message: Message): void
  exit(): void
}

export class StoringAgents {
  readonly stored = new Map<string, string[]>()
  readonly processes: AgentProcess[] = []
  /** The function that ends each running turn, by session. */
  readonly turns = new Map<string, () => void>()
  /** The sessions whose turn waits for a permission. */
  readonly waiting = new Set<string>()
  /** What the bridge must never cause. */
  readonly violations: string[] = []
  /** Version 1 only. */
  capabilities: object = { loadSession: true, sessionCapabilities: { close: {} } }
  /** Methods that get no response. */
  readonly ignored = new Set<string>()
  /** Gets each message before the agent, which handles it when `proceed` is called. */
  intercept = (_message: Message, proceed: () => void, _process: AgentProcess): unknown => proceed()
  /** How many loads and resumes have arrived. */
  openCount = 0
  needsLogin = false
  /** What a process keeps of a session that it has closed. */
  keeps: 'nothing' | 'a lock' = 'nothing'
  readonly #version: Version
  #sessionCount = 0

  constructor(version: Version) {
    this.#version = version
  }

  /** The query of each running process that has the session open. */
  holdersOf(sessionId: string): string[] {
    return this.processes
      .filter(({ open, signal }) => !signal.aborted && open.has(sessionId))
      .map(({ query }) => query)
  }

  /** Makes a running turn wait for a permission. */
  ask(sessionId: string): void {
    const process = this.processes.find(({ open, signal }) => !signal.aborted && open.has(sessionId))
    this.waiting.add(sessionId)
    process?.send({ id: `ask ${sessionId}`, method: 'session/request_permission', params: { sessionId } })
  }

  readonly connect = ({ signal, request }: AgentContext): MessageStream => {
    let output: ReadableStreamDefaultController<Message>
    const send = (message: Message) => signal.aborted || output.enqueue({ jsonrpc: '2.0', ...message })
    const process = {
      query: new URL(request.url).search,
      open: new Map(),
      closed: new Set<string>(),
      signal,
      send,
      exit: () => output.close(),
    }
    this.processes.push(process)
    return {
      readable: new ReadableStream({
        start: (controller) => {
          output = controller
        },
      }),
      writable: new WritableStream({
        write: (message) => void this.intercept(message, () => this.#handle(process, message), process),
      }),
    }
  }

  #handle(process: AgentProcess, { id, method, params }: Message): void {
    if (method === 'session/cancel' && this.waiting.delete(params.sessionId))
      this.turns.get(params.sessionId)?.()
    if (id === undefined || method === undefined || this.ignored.has(method)) return
    const { open, closed, send } = process
    const sessionId = method === 'session/new' ? `s${this.#sessionCount++}` : params.sessionId
    const stored = this.stored.get(sessionId)
    if (method === 'initialize') {
      const fields =
        this.#version === 2
          ? { info: { name: 'agent', version: '1' }, capabilities: { session: {} } }
          : { agentCapabilities: this.capabilities }
      send({ id, result: { protocolVersion: this.#version, ...fields } })
    } else if (method === 'authenticate' || method === 'auth/login') {
      process.isLoggedIn = true
      send({ id, result: {} })
    } else if (this.needsLogin && !process.isLoggedIn) {
      send({ id, error: { code: -32000, message: 'Authentication required' } })
    } else if (method === 'session/new') {
      this.stored.set(sessionId, [])
      open.set(sessionId, [])
      send({ id, result: { sessionId } })
    } else if (method === 'session/close' || method === 'session/delete') {
      if (this.turns.has(sessionId)) this.violations.push(`${sessionId} was closed during work`)
      closed.add(sessionId)
      open.delete(sessionId)
      if (method === 'session/delete') this.stored.delete(sessionId)
      send({ id, result: {} })
    } else if (!stored) send({ id, error: { code: -32002, message: 'Resource not found' } })
    else if (method === 'session/prompt') {
      if (open.get(sessionId)?.length !== stored.length)
        this.violations.push(`${sessionId} has a stale context`)
      for (const prompts of [stored, open.get(sessionId)]) prompts?.push(params.prompt[0].text)
      this.#startTurn(process, id, sessionId)
    } else if (this.#isLockedFor(process, sessionId)) send({ id, error: { code: -32603, message: 'Locked' } })
    else {
      this.openCount++
      if (!open.has(sessionId)) open.set(sessionId, [...stored])
      if (this.holdersOf(sessionId).length > 1) this.violations.push(`${sessionId} is open twice`)
      send({ id, result: {} })
    }
  }

  #isLockedFor(process: AgentProcess, sessionId: string): boolean {
    const others = this.processes.filter((other) => other !== process && !other.signal.aborted)
    return this.keeps === 'a lock' && others.some(({ closed }) => closed.has(sessionId))
  }

  #startTurn({ send }: AgentProcess, id: unknown, sessionId: string): void {
    const setState = (state: string) =>
      send({
        method: 'session/update',
        params: { sessionId, update: { sessionUpdate: 'state_update', state } },
      })
    if (this.#version === 2) {
      send({ id, result: {} })
      setState('running')
    }
    this.turns.set(sessionId, () => {
      this.turns.delete(sessionId)
      if (this.#version === 2) setState('idle')
      else send({ id, result: { stopReason: 'end_turn' } })
    })
  }
}
