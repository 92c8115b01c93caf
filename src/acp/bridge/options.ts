/* The options of a bridge: checked when it is created, with every default filled in. */

import { checkMaxDuration } from '../../stream/max-duration.ts'
import { bindContext } from '../../util/async-context.ts'
import { check, option, wrongType } from '../../util/check.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../../util/misspelled-options.ts'
import type { AgentContext } from '../agent/settings.ts'
import type { AcpDiagnostic } from '../diagnostics.ts'
import type { MessageStream } from '../messages.ts'

/** The resource limits of a bridge. Each is an integer ≥ 1, or `Infinity` for no limit. */
export interface AcpLimits {
  /** Maximum connections across the bridge. At the limit, `initialize` gets a 503. Default: 4096. */
  maxConnections?: number | undefined
  /**
   * Maximum running agents across the bridge. At the limit, an agent without a connection or a running turn is closed,
   * the same owner's if possible. If there is none, `initialize` gets a 503, or WebSocket close code 1013.
   * Default: `maxConnections`.
   */
  maxAgents?: number | undefined
  /** Like `maxAgents`, for the agents of one owner. Reaching it never closes another owner's agent. Default: 32. */
  maxAgentsPerOwner?: number | undefined
  /** Maximum sessions with a stream, per connection. A GET or POST for another session gets a 409. Default: 1024. */
  maxSessions?: number | undefined
  /**
   * Maximum client requests awaiting a response and, separately, client messages that the agent has not read, per
   * connection. Further POSTs get a 429. Default: 1024.
   */
  maxPendingRequests?: number | undefined
  /**
   * Maximum size of a client message. A larger POST gets a 413, and a larger WebSocket frame closes the socket with
   * code 1009. Default: 16 MiB.
   */
  maxBodyBytes?: number | undefined
  /** Maximum characters of a session ID or request ID. A POST or GET with a longer one gets a 400. Default: 1024. */
  maxIdLength?: number | undefined
  /**
   * Maximum bytes of history per session, as JSON, for clients that join later. The oldest messages are dropped first,
   * which those clients see as a resync with the reason `transcript_truncated`. Default: 16 MiB.
   */
  maxTranscriptBytes?: number | undefined
  /**
   * Maximum bytes of history across the bridge. The history of the longest-idle session is dropped first. Its agent
   * reloads it for the next client once no turn is running. Default: 256 MiB.
   */
  maxTotalTranscriptBytes?: number | undefined
  /**
   * Maximum bytes of JSON that each stream retains for replay. The oldest messages are dropped first. Default: 4 MiB.
   */
  maxRingBytes?: number | undefined
  /** Maximum unacknowledged responses per stream. A stream that exceeds it is closed. Default: 256. */
  maxReplies?: number | undefined
  /** Maximum bytes of unacknowledged responses per stream. A stream that exceeds it is closed. Default: 4 MiB. */
  maxReplyBytes?: number | undefined
  /**
   * Maximum bytes of unacknowledged responses across the bridge. Beyond that, the stream with the most is closed.
   * Default: 64 MiB.
   */
  maxTotalReplyBytes?: number | undefined
}

/** The options of `createAcpBridge`. Set `authorize` unless the bridge serves only its own machine. */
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
   * `localhost:3000`. Others get a 403. Default: `localhost`, its subdomains and loopback addresses on any port, or any
   * host if `authorize` is set.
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
   * How many milliseconds a session's stream, or a WebSocket connection, waits for its client to reconnect; 0 expires
   * it immediately. The client must then load the session again. Its turn is canceled unless another client is in the
   * session or `agentGraceMs` applies. Default: 60,000.
   *
   * The client has the same time to open the stream of a new session, or `connectionGraceMs` if this is 0.
   */
  sessionGraceMs?: number | undefined
  /**
   * How many milliseconds an HTTP connection survives without its own stream, counted from the `initialize` response or
   * a disconnect; 0 expires it immediately. It stays open while any of its sessions has a stream or can still resume
   * one. Default: 60,000.
   */
  connectionGraceMs?: number | undefined
  /**
   * How many milliseconds an idle agent keeps running with none of its owner's clients connected; 0 closes it
   * immediately. The time counts from the end of its work. An agent that waits for a permission is idle.
   * Default: 600,000.
   *
   * Applies only if `authorize` returned an owner and the agent uses neither its client's `fs` nor its `terminal`. Other
   * agents stop with their last connection.
   */
  agentGraceMs?: number | undefined
  /**
   * How many milliseconds an agent may keep working after the last of its owner's clients has disconnected; 0 or
   * `Infinity` means no limit. After that, its turns are canceled and it is closed. Default: 86,400,000 (24 hours), or
   * `agentGraceMs` if that is longer.
   */
  maxUnattendedMs?: number | undefined
  /**
   * How many milliseconds an agent may stay silent about a session that it was asked to create, fork, load or resume; 0
   * or `Infinity` disables the timeout. The request is then canceled, and fails with `data.code` set to `open_timeout`.
   * Time spent waiting for a client does not count. Default: 60,000.
   */
  openTimeoutMs?: number | undefined
  /**
   * How many milliseconds an agent may stay silent after a client has canceled a turn or a request; 0 or `Infinity`
   * disables the timeout. The agent is pinged halfway. After that it counts as frozen and is closed, with all its turns
   * and connections. The next connection starts a new agent. Default: 10,000.
   */
  cancelTimeoutMs?: number | undefined
  /**
   * The number of messages that each stream retains for replay. A client that missed more receives
   * `_resumable_bus/state_resync_required`. Default: 8000.
   */
  ringSize?: number | undefined
  /** Bounds connections, agents and memory. Each limit that is omitted keeps its default. */
  limits?: AcpLimits | undefined
  /**
   * Milliseconds between heartbeats on an idle stream or WebSocket, by which clients detect a dead connection; 0
   * disables them. Default: 8000.
   */
  heartbeatMs?: number | undefined
  /**
   * Ends each event stream within this many milliseconds, at a random point from 75% to 90% of them; 0 means no limit.
   * The client resumes with a new request. Does not apply to WebSockets, or to a request without `Last-Event-ID`, whose
   * client may be unable to resume. Default: 0.
   */
  maxDurationMs?: number | undefined
  /**
   * How many milliseconds clients have to respond to `session/request_permission`, whether connected or not; 0 disables
   * the timeout. After that, the agent receives the outcome `cancelled`. Default: `Infinity`.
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
  maxUnattendedMs: true,
  openTimeoutMs: true,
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
  const agentGraceMs = ms('agentGraceMs', 600_000)
  const maxConnections = limit('maxConnections', 4096)
  return {
    connectAgent,
    authorize: option(options, 'authorize', 'function'),
    allowedHosts: list('allowedHosts'),
    allowedOrigins: list('allowedOrigins'),
    sessionGraceMs: ms('sessionGraceMs', 60_000),
    connectionGraceMs: ms('connectionGraceMs', 60_000),
    agentGraceMs,
    ringSize: option(options, 'ringSize', 'number', 8000, 0),
    heartbeatMs: ms('heartbeatMs', 8000),
    maxDurationMs: checkMaxDuration(options),
    // 0 also means no limit.
    maxUnattendedMs: ms('maxUnattendedMs', Math.max(86_400_000, agentGraceMs)) || Infinity,
    openTimeoutMs: ms('openTimeoutMs', 60_000) || Infinity,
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
