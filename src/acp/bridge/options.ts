/* The options of a bridge: checked when it is created, with every default filled in. */

import { checkMaxDuration } from '../../stream/max-duration.ts'
import { bindContext } from '../../util/async-context.ts'
import { check, option, wrongType } from '../../util/check.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../../util/misspelled-options.ts'
import type { MessageStream } from '../messages.ts'
import type { AcpDiagnostic } from './diagnostics.ts'

/** The connection for which an agent is started. Others may join it. */
export interface AgentContext {
  readonly connectionId: string
  /** The POST of `initialize`, or the request that has opened the WebSocket. */
  readonly request: Request
  /** Who sent it, if `authorize` returned a name. */
  readonly owner: string | undefined
  /** Aborts when the agent is no longer needed or the bridge closes. Use it to terminate the child process. */
  readonly signal: AbortSignal
}

/** Every limit is for one connection, unless it says otherwise. `Infinity` = none. */
export interface AcpLimits {
  /** Maximum connections across the bridge. Default: 4096. At the limit, `initialize` gets a 503. */
  maxConnections?: number | undefined
  /**
   * Running agents of the bridge; default: `maxConnections`. At the limit, an agent without a connection or a running turn is closed
   * to make room, the same owner's if possible. If there is none, `initialize` gets a 503.
   */
  maxAgents?: number | undefined
  /** The same for the agents of one owner, default 32. Reaching it never closes another owner's agent. */
  maxAgentsPerOwner?: number | undefined
  /** Maximum sessions with a stream. Default: 1024. A GET or POST for another session gets a 409. */
  maxSessions?: number | undefined
  /**
   * Maximum client requests awaiting a response and, separately, client messages that the agent has not read. Default:
   * 1024. Further POSTs get a 429.
   */
  maxPendingRequests?: number | undefined
  /** Bytes of the body of one POST, default 16,777,216. A larger one gets a 413. */
  maxBodyBytes?: number | undefined
  /** Characters of a session ID or a request ID, default 1024. A longer one gets a 400. */
  maxIdLength?: number | undefined
  /**
   * Maximum JSON bytes retained per session for clients that join later. Default: 16,777,216. The oldest messages are
   * dropped first.
   */
  maxTranscriptBytes?: number | undefined
  /**
   * Maximum transcript bytes across the bridge. Default: 268,435,456. The least recently active transcript is dropped
   * first. Its agent reloads it for the next client once no turn is running.
   */
  maxTotalTranscriptBytes?: number | undefined
  /** Bytes of JSON that one stream keeps for replay, default 4,194,304. */
  maxRingBytes?: number | undefined
  /** Maximum unacknowledged responses per stream. Default: 256. */
  maxReplies?: number | undefined
  /** Maximum bytes of unacknowledged responses per stream. Default: 4,194,304. */
  maxReplyBytes?: number | undefined
  /** Maximum bytes of unacknowledged responses across the bridge. Default: 67,108,864. */
  maxTotalReplyBytes?: number | undefined
}

export interface AcpBridgeOptions {
  /**
   * Starts an agent for a new connection and returns its output (`readable`) and input (`writable`). Both are closed
   * when the agent is no longer needed. If this throws or rejects, only that `initialize` fails.
   */
  connectAgent: (context: AgentContext) => MessageStream | Promise<MessageStream>
  /**
   * Called first for each request; must not read the body. Return a string to accept the request and identify its
   * owner. An owner's connections share an agent and are inaccessible to others. Return `true` to accept it without an
   * owner, or a `Response` to send instead. Anything else, including an empty string or an exception, results in a 401.
   *
   * Default: all requests are accepted, and a connection is protected only by its unguessable ID.
   */
  authorize?:
    | ((request: Request) => boolean | string | Response | Promise<boolean | string | Response>)
    | undefined
  /**
   * `Host` header values allowed to start an agent, including any port, such as `agents.example.com` or
   * `localhost:3000`. Others get a 403. Default: `localhost`, `127.0.0.1` and `[::1]` on any port, or any host if
   * `authorize` is set.
   */
  allowedHosts?: readonly string[] | undefined
  /**
   * Origins allowed to start an agent, such as `https://app.example.com`. Others get a 403. The bridge's own origin is
   * included, unless `authorize` is set without `allowedHosts`.
   *
   * Default: loopback origins on any port, or any origin if `authorize` is set. Browsers send cookies with cross-origin
   * WebSockets, so set this option if `authorize` uses cookies.
   */
  allowedOrigins?: readonly string[] | undefined
  /**
   * How long the stream of a session waits for its client to reconnect, default 60,000 ms. After that the client has to load the
   * session again, and its turn is canceled if no other client is in the session and `agentGraceMs` does not apply. The client has
   * the same time to open the stream of a new session, or `connectionGraceMs` if this is 0.
   */
  sessionGraceMs?: number | undefined
  /**
   * How long a connection survives without its own stream, starting at the `initialize` response. Default: 60,000 ms.
   * It stays open while any of its sessions has a stream or can still resume one.
   */
  connectionGraceMs?: number | undefined
  /**
   * How long an agent and its turns keep running with none of its owner's clients connected. Default: 600,000 ms.
   * Applies only if `authorize` returned an owner and the client declared neither `fs` nor `terminal`. Other agents
   * stop with their last connection.
   */
  agentGraceMs?: number | undefined
  /**
   * How long an agent may stay completely silent after a client has canceled a turn or a request, default 10,000 ms; 0 or `Infinity`
   * = no limit. It is pinged halfway. After that it counts as frozen and is closed, with all its turns and connections. The next
   * connection starts a new agent.
   */
  cancelTimeoutMs?: number | undefined
  /** Messages that each stream keeps for replay, default 8000. */
  ringSize?: number | undefined
  limits?: AcpLimits | undefined
  /** An idle stream gets a comment this often, default 8000 ms; 0 = never. */
  heartbeatMs?: number | undefined
  /**
   * Ends each event stream within so many milliseconds, at a random point from 75% to 90% of them. The client continues with a
   * new request. Does not apply to WebSockets, or to a request without `Last-Event-ID`, whose client may be unable to resume.
   * Default: 0, no limit.
   */
  maxDurationMs?: number | undefined
  /**
   * How long the user may take to answer `session/request_permission`, whether connected or not. After that the agent is told
   * that the permission is canceled. Default `Infinity`: as long as the session lives.
   */
  permissionTimeoutMs?: number | undefined
  /** Receives diagnostics for logs and metrics. Exceptions are ignored. */
  onDiagnostic?: ((diagnostic: AcpDiagnostic) => void) | undefined
}

const BRIDGE_OPTIONS: OptionNames<AcpBridgeOptions> = {
  connectAgent: true,
  authorize: true,
  allowedHosts: true,
  allowedOrigins: true,
  sessionGraceMs: true,
  connectionGraceMs: true,
  agentGraceMs: true,
  cancelTimeoutMs: true,
  ringSize: true,
  limits: true,
  heartbeatMs: true,
  maxDurationMs: true,
  permissionTimeoutMs: true,
  onDiagnostic: true,
}

const BRIDGE_LIMITS: OptionNames<AcpLimits> = {
  maxConnections: true,
  maxAgents: true,
  maxAgentsPerOwner: true,
  maxSessions: true,
  maxPendingRequests: true,
  maxBodyBytes: true,
  maxIdLength: true,
  maxTranscriptBytes: true,
  maxTotalTranscriptBytes: true,
  maxRingBytes: true,
  maxReplies: true,
  maxReplyBytes: true,
  maxTotalReplyBytes: true,
}

export type BridgeSettings = ReturnType<typeof checkBridgeOptions>

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkBridgeOptions(options: AcpBridgeOptions) {
  const ms = (name: keyof AcpBridgeOptions & `${string}Ms`, fallback: number) =>
    option(options, name, 'number', fallback, 0)
  warnOfMisspelledOptions(options, BRIDGE_OPTIONS)
  const connectAgent = check('connectAgent', check('options', options, 'object').connectAgent, 'function')
  const limits: AcpLimits = option(options, 'limits', 'object') ?? {}
  warnOfMisspelledOptions(limits, BRIDGE_LIMITS)
  const list = (name: 'allowedHosts' | 'allowedOrigins') => {
    const values = options[name]
    if (
      values === undefined ||
      (Array.isArray(values) && values.every((value) => typeof value === 'string'))
    ) {
      return values?.map((value) => value.toLowerCase())
    }
    throw wrongType(name, 'an array of strings', values)
  }
  const limit = (name: keyof AcpLimits, fallback: number) => option(limits, name, 'number', fallback)
  const maxConnections = limit('maxConnections', 4096)
  return {
    connectAgent,
    authorize: option(options, 'authorize', 'function'),
    allowedHosts: list('allowedHosts'),
    allowedOrigins: list('allowedOrigins'),
    sessionGraceMs: ms('sessionGraceMs', 60_000),
    connectionGraceMs: ms('connectionGraceMs', 60_000),
    agentGraceMs: ms('agentGraceMs', 600_000),
    ringSize: option(options, 'ringSize', 'number', 8000, 0),
    heartbeatMs: ms('heartbeatMs', 8000),
    maxDurationMs: checkMaxDuration(options),
    // 0 also means no limit.
    cancelTimeoutMs: ms('cancelTimeoutMs', 10_000) || Infinity,
    permissionTimeoutMs: ms('permissionTimeoutMs', Infinity) || Infinity,
    onDiagnostic: bindContext(option(options, 'onDiagnostic', 'function')),
    limits: {
      maxConnections,
      maxAgents: limit('maxAgents', maxConnections),
      maxAgentsPerOwner: limit('maxAgentsPerOwner', 32),
      maxSessions: limit('maxSessions', 1024),
      maxPendingRequests: limit('maxPendingRequests', 1024),
      maxBodyBytes: limit('maxBodyBytes', 16_777_216),
      maxIdLength: limit('maxIdLength', 1024),
      maxTranscriptBytes: limit('maxTranscriptBytes', 16_777_216),
      maxTotalTranscriptBytes: limit('maxTotalTranscriptBytes', 268_435_456),
      maxRingBytes: limit('maxRingBytes', 4_194_304),
      maxReplies: limit('maxReplies', 256),
      maxReplyBytes: limit('maxReplyBytes', 4_194_304),
      maxTotalReplyBytes: limit('maxTotalReplyBytes', 67_108_864),
    },
  } as const
}
