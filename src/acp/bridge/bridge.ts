/*
 * The doors of the bridge: who may send a request, which connection it belongs to, and how it is answered. A WebSocket says that
 * with its first message (first-message.ts).
 *
 * | request | with `Acp-Session-Id` | without |
 * |---|---|---|
 * | POST | a message about that session | `initialize`, or any other message |
 * | GET | the stream of that session | the connection's own stream |
 * | DELETE | | ends the connection |
 *
 * All but `initialize` name their connection (http-connection.ts) in `Acp-Connection-Id`.
 */

import { SessionRegistry } from '../../session/index.ts'
import { bindContext } from '../../util/async-context.ts'
import { onAbort } from '../../util/on-abort.ts'
import type { Agent } from '../agent/agent.ts'
import { Agents } from '../agent/agents.ts'
import type { AcpDiagnostic } from '../diagnostics.ts'
import { batchError, errorResponse, isMessage, keyOf, type Message } from '../messages.ts'
import {
  BRIDGE_CLOSED,
  CONNECTION_HEADER,
  EVENT_STREAM,
  JSON_TYPE,
  NOT_INITIALIZED,
  SESSION_HEADER,
} from '../wire.ts'
import { objectionTo } from './doors.ts'
import { type SocketHost, serveSocket, TOO_MANY_AGENTS, TOO_MANY_CONNECTIONS } from './first-message.ts'
import { accepted, jsonResponse, readJson, textResponse } from './http.ts'
import { type ConnectionHost, HttpConnection, unknownConnection } from './http-connection.ts'
import { type AcpBridgeOptions, type BridgeSettings, checkBridgeOptions } from './options.ts'
import { CLOSE, type ServerWebSocket } from './socket.ts'
import { SocketConnection } from './socket-connection.ts'

/** The current load of a bridge, as returned by `stats()`. */
export interface AcpBridgeStats {
  /** Connections over HTTP and WebSocket, including those that are initializing or in their grace period. */
  readonly connections: number
  /** Sessions with a stream, either connected or in their grace period. */
  readonly sessions: number
  /** Streams with a connected client, including each connection's own stream. */
  readonly streams: number
  /** Client and agent requests awaiting a response. */
  readonly pending: number
}

/** Serves ACP agents to remote clients, as returned by `createAcpBridge`. Its methods can be called unbound. */
export interface AcpBridge {
  /** Handles a POST, GET or DELETE of ACP's HTTP transport, at any path. Other methods get a 405. Never rejects. */
  handleRequest(request: Request): Promise<Response>
  /**
   * Handles a WebSocket upgrade request. Resolves with a function that receives the open socket, or with an error
   * response. Never rejects.
   */
  handleUpgrade(request: Request): Promise<Response | ((socket: ServerWebSocket) => void)>
  /**
   * Ends every connection with the code `bridge_closed` and closes all agents, canceling their turns. From then on,
   * `initialize` gets a 503.
   */
  close(): Promise<void>
  /** Counts the current connections, sessions, streams and pending requests. */
  stats(): AcpBridgeStats
}

/**
 * Serves ACP agents over Streamable HTTP and WebSockets, with connections that survive disconnects. Uses the wire
 * format of `@agentclientprotocol/sdk` 2.12.
 *
 * Agent notifications and requests have event IDs. A GET with `Last-Event-ID` receives missed messages once and in
 * order; one `_resumable_bus/state_resync_required` reports those no longer retained. A GET without it resumes after
 * the last message sent. Responses have no event ID. They follow all earlier messages and are resent until the client
 * acknowledges them.
 *
 * Connections with the same owner, as returned by `authorize`, share an agent and its sessions. A turn continues with
 * no client connected and is canceled after `agentGraceMs`. Without an owner, each connection has its own agent and
 * `sessionGraceMs` applies.
 *
 * @throws TypeError or RangeError with the code `invalid_argument` for an invalid option.
 * @example
 * ```ts
 * import { spawn } from 'node:child_process'
 * import { createServer } from 'node:http'
 * import { Readable, Writable } from 'node:stream'
 * import { ndJsonStream } from '@agentclientprotocol/sdk'
 * import { createAcpBridge } from 'resumable-bus/acp'
 * import { toNodeHandler } from 'resumable-bus/node'
 *
 * // Without `authorize`, only requests with a local Host and Origin can start an agent.
 * const bridge = createAcpBridge({
 *   connectAgent({ signal }) {
 *     const agent = spawn('my-acp-agent', { stdio: ['pipe', 'pipe', 'inherit'], signal })
 *     agent.on('error', (error) => signal.aborted || console.error(error))
 *     return ndJsonStream(
 *       Writable.toWeb(agent.stdin) as WritableStream<Uint8Array>,
 *       Readable.toWeb(agent.stdout) as ReadableStream<Uint8Array>,
 *     )
 *   },
 * })
 * createServer(toNodeHandler(bridge.handleRequest)).listen(3000, '127.0.0.1')
 * ```
 */
export function createAcpBridge(options: AcpBridgeOptions): AcpBridge {
  const bridge = new HttpBridge(checkBridgeOptions(options))
  return {
    handleRequest: (request) => bridge.handleRequest(request),
    handleUpgrade: (request) => bridge.handleUpgrade(request),
    close: async () => bridge.close(),
    stats: () => bridge.stats(),
  }
}

class HttpBridge {
  readonly #settings: BridgeSettings
  readonly #registry: SessionRegistry
  readonly #connections = new Map<string, HttpConnection | SocketConnection>()
  readonly #agents: Agents
  /** Aborts when the bridge is closed. */
  readonly #life = new AbortController()

  constructor(settings: BridgeSettings) {
    this.#settings = settings
    this.#registry = new SessionRegistry({
      maxReplyBytes: settings.limits.maxTotalReplyBytes,
      closeLargest: true,
    })
    this.#agents = new Agents({ settings, report: (diagnostic) => this.#report(diagnostic) })
  }

  async handleRequest(request: Request): Promise<Response> {
    const sender = await this.#authorize(request)
    if (!('owner' in sender)) return sender
    const { owner } = sender
    const { method } = request
    if (method === 'POST') return this.#post(request, owner)
    if (method === 'GET') return this.#get(request, owner)
    if (method === 'DELETE') return this.#delete(request, owner)
    return textResponse(405, 'Method Not Allowed', { allow: 'GET, POST, DELETE' })
  }

  async handleUpgrade(request: Request): Promise<Response | ((socket: ServerWebSocket) => void)> {
    const sender = await this.#authorize(request)
    if (!('owner' in sender)) return sender
    const { owner } = sender
    const refusal = this.#refusalOf(request)
    if (refusal) return refusal
    const host: SocketHost = {
      settings: this.#settings,
      signal: this.#life.signal,
      hasRoom: () => this.#hasRoom(),
      connect: (message, canResume) =>
        this.#connect(
          request,
          message,
          owner,
          (id, agent, host) => new SocketConnection({ id, owner, agent, host, canResume }),
        ),
      find: (id) => {
        const connection = this.#connections.get(`${id}`)
        const isFound = connection instanceof SocketConnection && connection.canResume
        return isFound && connection.owner === owner ? connection : undefined
      },
    }
    // `connectAgent` belongs to this request, wherever the server completes the upgrade.
    return bindContext(
      (socket: ServerWebSocket) =>
        void serveSocket(socket, host).catch(() => socket.close(CLOSE.protocolError)),
    )
  }

  close(): void {
    this.#life.abort()
    for (const connection of [...this.#connections.values()]) connection.close(BRIDGE_CLOSED)
    this.#agents.closeAll()
  }

  stats(): AcpBridgeStats {
    const { pendingRequests } = this.#agents
    const total = { connections: this.#connections.size, sessions: 0, streams: 0, pending: pendingRequests }
    for (const { stats } of this.#connections.values()) {
      total.sessions += stats.sessions
      total.streams += stats.streams
      total.pending += stats.pending
    }
    return total
  }

  /** Returns who sends the request, or the response that refuses it. */
  async #authorize(request: Request): Promise<{ owner: string | undefined } | Response> {
    const { authorize } = this.#settings
    if (!authorize) return { owner: undefined }
    try {
      const answer = await authorize(request)
      if (answer === true) return { owner: undefined }
      if (answer && typeof answer === 'string') return { owner: answer }
      // Not by `instanceof`: frameworks have a `Response` of their own.
      if (typeof answer === 'object' && typeof answer?.headers?.get === 'function') return answer
    } catch (error) {
      this.#report({ type: 'callback_error', error })
    }
    return textResponse(401, 'Unauthorized')
  }

  async #post(request: Request, owner: string | undefined): Promise<Response> {
    const type = request.headers.get('content-type')?.split(';', 1)[0]
    if (type?.trim().toLowerCase() !== JSON_TYPE) {
      return textResponse(415, `Content-Type must be ${JSON_TYPE}`)
    }
    const body = await readJson(request, this.#settings.limits.maxBodyBytes)
    if (body instanceof Response) return body
    const message = body.value
    if (Array.isArray(message)) return jsonResponse(400, batchError())
    if (!isMessage(message)) return textResponse(400, 'Invalid JSON-RPC message')
    if (message.jsonrpc === '2.0' && message.method === 'initialize' && 'id' in message) {
      return this.#initialize(request, message, owner)
    }
    const connection = this.#connectionOf(request, owner)
    if (connection instanceof Response) return connection
    return connection.post(message, request.headers.get(SESSION_HEADER) || undefined)
  }

  #get(request: Request, owner: string | undefined): Response {
    const { headers } = request
    if (headers.get('upgrade')?.toLowerCase() === 'websocket') {
      return textResponse(426, 'The server does not pass upgrades to the bridge')
    }
    if (!headers.get('accept')?.toLowerCase().includes(EVENT_STREAM)) {
      return textResponse(406, `Accept must include ${EVENT_STREAM}`)
    }
    const connection = this.#connectionOf(request, owner)
    if (connection instanceof Response) return connection
    return connection.openStream(request, headers.get(SESSION_HEADER) || undefined)
  }

  #delete(request: Request, owner: string | undefined): Response {
    const connection = this.#connectionOf(request, owner)
    if (connection instanceof Response) return connection
    connection.close('deleted')
    return accepted()
  }

  /** The connection that a request names. One of another owner is as unknown as one that does not exist. */
  #connectionOf(request: Request, owner: string | undefined): HttpConnection | Response {
    const id = request.headers.get(CONNECTION_HEADER)
    if (!id) return textResponse(400, `Missing ${CONNECTION_HEADER}`)
    const connection = this.#connections.get(id)
    const isFound = connection instanceof HttpConnection && connection.owner === owner
    return isFound ? connection : unknownConnection()
  }

  async #initialize(request: Request, message: Message, owner: string | undefined): Promise<Response> {
    if (request.headers.get(CONNECTION_HEADER)) return textResponse(400, 'Already initialized')
    if (message.id === null || keyOf(message.id) === '') return textResponse(400, 'initialize requires an id')
    const refusal = this.#refusalOf(request)
    if (refusal) return refusal
    const connection = this.#connect(
      request,
      message,
      owner,
      (id, agent, host) => new HttpConnection(id, owner, agent, host),
    )
    if (!connection) return unavailable(TOO_MANY_AGENTS)
    const forgetRequest = onAbort(request.signal, () => connection.close('not_initialized'))
    try {
      const answer = await connection.initialize(message)
      return jsonResponse(200, answer, {
        [CONNECTION_HEADER]: connection.id,
        // For a page of another origin, where something in front of the bridge has let it in.
        'access-control-expose-headers': CONNECTION_HEADER,
      })
    } catch {
      connection.close('not_initialized')
      return jsonResponse(500, errorResponse(message.id, NOT_INITIALIZED))
    } finally {
      forgetRequest()
    }
  }

  /** Returns the response to a request that is to start no agent. */
  #refusalOf(request: Request): Response | undefined {
    const objection = objectionTo(request, this.#settings)
    if (objection !== undefined) return textResponse(403, objection)
    // For a client that has left, no agent is started.
    if (!this.#life.signal.aborted && this.#hasRoom() && !request.signal.aborted) return undefined
    return unavailable(TOO_MANY_CONNECTIONS)
  }

  #hasRoom(): boolean {
    return this.#connections.size < this.#settings.limits.maxConnections
  }

  #connect<Connection extends HttpConnection | SocketConnection>(
    request: Request,
    message: Message,
    owner: string | undefined,
    create: (id: string, agent: Agent, host: ConnectionHost) => Connection,
  ): Connection | undefined {
    const id = randomId()
    const agent = this.#agents.agentFor(message, { connectionId: id, request, owner })
    if (!agent) return undefined
    const connection = create(id, agent, {
      settings: this.#settings,
      registry: this.#registry,
      report: (diagnostic) => this.#report(diagnostic),
      onClose: () => this.#connections.delete(id),
    })
    this.#connections.set(id, connection)
    return connection
  }

  #report(diagnostic: AcpDiagnostic): void {
    try {
      this.#settings.onDiagnostic?.(diagnostic)
    } catch {
      // There is no other place to report an error of `onDiagnostic`.
    }
  }
}

function unavailable(reason: string): Response {
  return textResponse(503, reason, { 'retry-after': '15' })
}

/** 128 random bits in hexadecimal. Not `crypto.randomUUID`, which pages without TLS do not have. */
function randomId(): string {
  const words = crypto.getRandomValues(new Uint32Array(4))
  return Array.from(words, (word) => word.toString(16).padStart(8, '0')).join('')
}
