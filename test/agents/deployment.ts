/* A bridge on the loopback interface, with a real agent and the mock model behind it. */

import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { client, type Stream } from '@agentclientprotocol/sdk'
import { WebSocketServer } from 'ws'
import {
  type AcpBridge,
  type AcpBridgeOptions,
  createAcpBridge,
  type MessageStream,
} from '../../src/integrations/acp/index.ts'
import { spawnAgent, toNodeHandler, toNodeUpgradeHandler } from '../../src/server/node/index.ts'
import { until } from '../support/until.ts'
import { close, createBlockingProxy, listen } from './loopback.ts'
import { MockModel } from './model.ts'
import { type Agent, type CommandLine, configure } from './programs.ts'
import type { Message } from './view.ts'

/** An agent takes half a minute to start on a busy machine. */
export const WAIT_MS = 60_000

/** Records the process ID, which `spawnAgent` does not expose, and keeps stderr out of the test report. */
const LAUNCHER = 'echo $$ >> "$0/pids"; exec "$@" 2>> "$0/stderr"'

export class Deployment {
  readonly #root = realpathSync(mkdtempSync(join(tmpdir(), 'acp-agent-')))
  /** The working directory of the agent and its sessions. */
  readonly cwd = join(this.#root, 'project')
  readonly agent: Agent
  readonly model: MockModel
  readonly #options: Partial<AcpBridgeOptions>
  readonly #proxy = createBlockingProxy()
  #proxyUrl = ''
  #commandLine!: CommandLine
  #bridge!: AcpBridge
  #server!: Server
  #sentToAgent: Message[] = []
  #finalStderr: string | undefined
  port = 0

  /** By default, all clients belong to one signed-in user. */
  static async start(agent: Agent, options: Partial<AcpBridgeOptions> = {}): Promise<Deployment> {
    const deployment = new Deployment(agent, options, await MockModel.start())
    deployment.model.escalates = agent.setting !== 'permissive'
    deployment.#proxyUrl = `http://127.0.0.1:${await listen(deployment.#proxy)}`
    deployment.configure(agent.setting)
    await deployment.#startBridge()
    return deployment
  }

  private constructor(agent: Agent, options: Partial<AcpBridgeOptions>, model: MockModel) {
    this.agent = agent
    this.#options = options
    this.model = model
    model.cwd = this.cwd
    mkdirSync(this.cwd)
  }

  /** Applies to the agents that start from now on. */
  configure(setting: Agent['setting'] = 'printed'): void {
    this.#commandLine = configure(
      { ...this.agent, setting },
      { home: join(this.#root, 'home'), cwd: this.cwd, modelUrl: this.model.url, proxyUrl: this.#proxyUrl },
    )
  }

  /** Runs the first turn of a session without the bridge, as an editor does, and returns the session's ID. */
  async beginOverStdio(text: string): Promise<string> {
    const stop = new AbortController()
    const stream = this.#spawn(stop.signal) as Stream
    const sessionId = await client({ name: 'editor' }).connectWith(stream, async (agent) => {
      await agent.request('initialize', { protocolVersion: 1 })
      const { sessionId } = await agent.request('session/new', { cwd: this.cwd, mcpServers: [] })
      await agent.request('session/prompt', { sessionId, prompt: [{ type: 'text', text }] })
      return sessionId
    })
    stop.abort()
    await until(() => !this.processes.includes('running'), 'the agent to exit', WAIT_MS)
    return sessionId
  }

  /** For each agent process that the current bridge has started, whether it is running. */
  get processes(): ('running' | 'exited')[] {
    return this.#pids.map((pid) => (sendSignal(-Number(pid), 0) ? 'running' : 'exited'))
  }

  /** The number of processes in the agents' groups. Claude starts one for each session. */
  get processCount(): number {
    const pids = this.#pids
    const groups = execFileSync('ps', ['-A', '-o', 'pgid='], { encoding: 'utf8' }).split(/\s+/)
    return groups.filter((group) => pids.includes(group)).length
  }

  /** Kills the processes that the agents have started, and waits until they are gone. */
  async killChildren(): Promise<void> {
    const children =
      execFileSync('pgrep', ['-P', this.#pids.join()], { encoding: 'utf8' }).match(/\d+/g) ?? []
    for (const pid of children) sendSignal(Number(pid), 'SIGKILL')
    await until(() => !children.some((pid) => sendSignal(Number(pid), 0)), 'the processes to exit', WAIT_MS)
  }

  get #pids(): string[] {
    return readFileSync(join(this.#root, 'pids'), 'utf8').match(/\d+/g) ?? []
  }

  get stderr(): string {
    return this.#finalStderr ?? readFileSync(join(this.#root, 'stderr'), 'utf8')
  }

  /** The methods that the current bridge has sent to the agent for a session, in order. */
  forwarded(sessionId: string): string[] {
    return this.#sentToAgent
      .filter(({ params }) => params?.sessionId === sessionId)
      .map(({ method }) => method)
  }

  /** Whether the current bridge has sent the agent a response to this request. */
  hasResponseTo(id: unknown): boolean {
    return this.#sentToAgent.some((message) => message.method === undefined && message.id === id)
  }

  /** Starts a new bridge on the same port. Only what the agent has written to disk survives. */
  async restart(): Promise<void> {
    await this.#stopBridge()
    await this.#startBridge()
  }

  async close(): Promise<void> {
    await this.#stopBridge()
    await Promise.all([this.model.close(), close(this.#proxy)])
    this.#finalStderr = this.stderr
    rmSync(this.#root, { recursive: true, force: true, maxRetries: 10, retryDelay: 100 })
  }

  async #startBridge(): Promise<void> {
    for (const file of ['pids', 'stderr']) writeFileSync(join(this.#root, file), '')
    this.#sentToAgent = []
    this.#bridge = createAcpBridge({
      authorize: () => 'ada',
      connectAgent: ({ signal }) => this.#spawn(signal),
      ...this.#options,
    })
    this.#server = createServer(toNodeHandler(this.#bridge.handleRequest)).on(
      'upgrade',
      toNodeUpgradeHandler(this.#bridge.handleUpgrade, new WebSocketServer({ noServer: true })),
    )
    this.port = await listen(this.#server, this.port)
  }

  async #stopBridge(): Promise<void> {
    await Promise.all([close(this.#server), this.#bridge.close()])
    await until(() => !this.processes.includes('running'), 'the agent to exit', WAIT_MS)
  }

  #spawn(signal: AbortSignal): MessageStream {
    const { command, args, env } = this.#commandLine
    const agent = spawnAgent('sh', ['-c', LAUNCHER, this.#root, command, ...args], {
      signal,
      env,
      cwd: this.cwd,
    })
    const stdin = agent.writable.getWriter()
    const writable = new WritableStream<Message>({
      write: (message) => {
        this.#sentToAgent.push(message)
        return stdin.write(message)
      },
      close: () => stdin.close(),
      abort: (reason) => stdin.abort(reason),
    })
    return { readable: agent.readable, writable }
  }
}

/** Returns whether the process exists. A negative ID names a process group. */
function sendSignal(pid: number, name: string | 0): boolean {
  try {
    return process.kill(pid, name)
  } catch {
    return false
  }
}
