/* An editor whose agent command is the guide's relay. */

import { type ChildProcessByStdio, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { onTestFinished } from 'vitest'
import { until } from '../support/until.ts'
import { WAIT_MS } from './deployment.ts'
import { type Message, View } from './view.ts'

type Target = { readonly cwd: string; readonly port: number }

export class Editor {
  readonly #received: Message[] = []
  readonly #cwd: string
  readonly #relay: ChildProcessByStdio<Writable, Readable, null>
  readonly #closed: Promise<unknown>
  #nextId = 0

  /** Starts the `relay.mjs` in `directory`, and initializes. The relay is killed after the test. */
  static async start(target: Target, directory: string, env: NodeJS.ProcessEnv = {}): Promise<Editor> {
    const editor = new Editor(target, directory, env)
    await editor.#request('initialize', {
      protocolVersion: 1,
      clientCapabilities: { fs: { readTextFile: true, writeTextFile: true }, terminal: true },
    })
    return editor
  }

  private constructor({ cwd, port }: Target, directory: string, env: NodeJS.ProcessEnv) {
    this.#cwd = cwd
    this.#relay = spawn(process.execPath, ['relay.mjs', `http://127.0.0.1:${port}/acp`], {
      cwd: directory,
      env,
      stdio: ['pipe', 'pipe', 'inherit'],
    })
    this.#closed = once(this.#relay, 'close')
    createInterface(this.#relay.stdout).on('line', (line) => this.#receive(JSON.parse(line)))
    onTestFinished(() => this.kill())
  }

  /** Quits as Zed does, so the relay cannot close its connection. */
  async kill(): Promise<void> {
    this.#relay.kill('SIGKILL')
    await this.#closed
  }

  async newSession(): Promise<string> {
    return (await this.#request('session/new', { cwd: this.#cwd, mcpServers: [] })).sessionId
  }

  /** Returns the history. */
  async load(sessionId: string): Promise<View> {
    const start = this.#received.length
    await this.#request('session/load', { sessionId, cwd: this.#cwd, mcpServers: [] })
    return this.#viewFrom(start, sessionId)
  }

  async runTurn(sessionId: string, text: string): Promise<{ reply: string; stopReason: string }> {
    const start = this.#received.length
    const { stopReason } = await this.#result(this.#prompt(sessionId, text))
    return { reply: this.#viewFrom(start, sessionId).text('agent'), stopReason }
  }

  async setMode(sessionId: string, modeId: string): Promise<void> {
    await this.#request('session/set_mode', { sessionId, modeId })
  }

  /** Waits until the relay reports that it has reopened the session. */
  async untilNotice(sessionId: string): Promise<void> {
    await this.#until(
      ({ params }) => params?.sessionId === sessionId && /may be missing/.test(params.update?.content?.text),
      'a notice',
    )
  }

  async untilPermission(): Promise<void> {
    await this.#until(({ method }) => method === 'session/request_permission', 'a permission request')
  }

  /** Leaves the permission request pending. Throws if the prompt gets a response instead. */
  async runUntilPermission(sessionId: string, text: string): Promise<void> {
    const prompt = this.#prompt(sessionId, text)
    const isOutcome = ({ id, method }: Message) =>
      method ? method === 'session/request_permission' : id === prompt.id
    const outcome = await this.#until(isOutcome, 'a permission request')
    if (!outcome.method) throw new Error(`no permission request: ${JSON.stringify(outcome)}`)
  }

  #viewFrom(start: number, sessionId: string): View {
    const view = new View()
    for (const { method, params } of this.#received.slice(start)) {
      if (method === 'session/update' && params.sessionId === sessionId) view.apply(params.update)
    }
    return view
  }

  #prompt(sessionId: string, text: string): Message {
    const params = { sessionId, prompt: [{ type: 'text', text }] }
    return this.#send({ id: this.#nextId++, method: 'session/prompt', params })
  }

  #request(method: string, params: Message): Promise<Message> {
    return this.#result(this.#send({ id: this.#nextId++, method, params }))
  }

  async #result({ id, method }: Message): Promise<Message> {
    const isResponse = (message: Message) => message.id === id && message.method === undefined
    const { result, error } = await this.#until(isResponse, `the response to ${method}`)
    if (error) throw new Error(`${method} failed: ${JSON.stringify(error)}`)
    return result
  }

  async #until(matches: (message: Message) => boolean, what: string): Promise<Message> {
    await until(() => this.#received.some(matches), what, WAIT_MS)
    return this.#received.find(matches)
  }

  #send(message: Message): Message {
    this.#relay.stdin.write(`${JSON.stringify({ jsonrpc: '2.0', ...message })}\n`)
    return message
  }

  #receive(message: Message): void {
    this.#received.push(message)
    const { id, method } = message
    if (id === undefined || method === undefined || method === 'session/request_permission') return
    this.#send({ id, error: { code: -32601, message: 'Method not found' } })
  }
}
