/* The options of a bridge, with their checks and defaults. */

import { bindContext } from '../../../util/async-context.ts'
import { wrongType } from '../../../util/check.ts'
import { type OptionRules, readOptions } from '../../../util/read-options.ts'
import type { AgentContext } from '../agent/settings.ts'
import type { AcpDiagnostic } from '../diagnostics.ts'
import type { MessageStream } from '../messages.ts'

/** The resource limits of a bridge. Each is an integer ≥ 1, or `Infinity` for no limit. */
export interface AcpLimits {
  /**
   * Maximum connections across the bridge. At the limit, existing connections can still resume, and a disconnected one of the same
   * owner gives way. If none can, `initialize` gets a 503 or WebSocket close code 1013. Default: 4096.
   */
  maxConnections?: number | undefined
  /**
   * Maximum running agents across the bridge. At the limit, one of the same owner's agents is closed if it is unused or only
   * waits for disconnected clients, or else any agent without a connection or a running turn. If there is none,
   * `initialize` gets a 503, or WebSocket close code 1013.
   * Default: `maxConnections`.
   */
  maxAgents?: number | undefined
  /** Like `maxAgents`, for the agents of one owner. Reaching it never closes another owner's agent. Default: 32. */
  maxAgentsPerOwner?: number | undefined
  /**
   * Maximum sessions per connection. A request for another session gets a 409, or over WebSocket an error with `data.code`
   * set to `session_limit_exceeded`. Sessions that were closed, failed to open or were only inspected do not count.
   * Default: 1024.
   */
  maxSessions?: number | undefined
  /**
   * Maximum client requests awaiting a response and, separately, client messages that the agent has not read, per
   * connection. Further POSTs get a 429. Over WebSocket, a further request fails with `data.code` set to
   * `too_many_requests`, and a further unread message closes the socket with code 1013. Default: 1024.
   */
  maxPendingRequests?: number | undefined
  /**
   * Maximum size of a client message, in UTF-8 bytes. A larger POST gets a 413, and a larger WebSocket frame closes the
   * socket with code 1009. Default: 16 MiB.
   */
  maxBodyBytes?: number | undefined
  /**
   * Maximum characters of a session ID or request ID. A POST or GET with a longer one gets a 400, and a request over
   * WebSocket fails with `data.code` set to `invalid_request`. Default: 1024.
   */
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
   *
   * If an agent with connections was stopped so that a session could move, this is called again with a new `signal`.
   */
  connectAgent: (context: AgentContext) => MessageStream | Promise<MessageStream>
  /**
   * Accepts a request by returning a string that identifies its owner. Called first for each request, and must not read the
   * body. An owner's connections share an agent and are inaccessible to others. Return `true` to accept a request without an
   * owner, or a `Response` to send instead. Anything else, including an empty string or an exception, results in a 401.
   *
   * Default: no login is required. The `Host` and `Origin` checks still apply, and a connection is protected only
   * by its unguessable ID.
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
   *
   * A session without clients or work is closed after the same time, if its agent can close it and load it again. In version 1, a
   * session that has run a tool waits for `maxUnattendedMs` while its agent runs, since it may have a background job.
   */
  agentGraceMs?: number | undefined
  /**
   * How many milliseconds an agent may keep working after the last of its owner's clients has disconnected; 0 or
   * `Infinity` means no limit. After that, its turns are canceled and it is closed. Default: 86,400,000 (24 hours), or
   * `agentGraceMs` if that is longer.
   */
  maxUnattendedMs?: number | undefined
  /**
   * How many milliseconds an agent may stay silent about a session that it was asked to create, fork, load, resume,
   * close, archive or delete; 0 or `Infinity` disables the timeout. The request then fails with `data.code` set to
   * `open_timeout`, and is canceled unless it ends the session. Time spent waiting for a client does not count, except
   * for an extension request. Default: 600,000 (10 minutes).
   */
  openTimeoutMs?: number | undefined
  /**
   * How many milliseconds an agent may stay silent after a client has canceled a turn or a request; 0 or `Infinity`
   * disables the timeout. The agent is pinged halfway. After that it counts as frozen and is closed, with all its turns
   * and connections. The next connection starts a new agent. Default: 10,000.
   *
   * An agent has the same time to release a session that moves to another.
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
   * disables them. A socket of `ws` is also pinged, and counts as disconnected after two missed pongs. Default: 8000.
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
  /** Receives diagnostics for logs and metrics. Its exceptions are printed. Default: errors of agents and callbacks are printed. */
  onDiagnostic?: ((diagnostic: AcpDiagnostic) => void) | undefined
}

const BRIDGE_RULES = {
  connectAgent: { type: 'function', required: true },
  authorize: { type: 'function' },
  allowedHosts: {},
  allowedOrigins: {},
  sessionGraceMs: { type: 'number', min: 0, default: 60_000 },
  connectionGraceMs: { type: 'number', min: 0, default: 60_000 },
  agentGraceMs: { type: 'number', min: 0, default: 600_000 },
  maxUnattendedMs: { type: 'number', min: 0 },
  openTimeoutMs: { type: 'number', min: 0, default: 600_000 },
  cancelTimeoutMs: { type: 'number', min: 0, default: 10_000 },
  ringSize: { type: 'number', min: 0, default: 8000 },
  limits: { type: 'object' },
  heartbeatMs: { type: 'number', min: 0, default: 8000 },
  maxDurationMs: { type: 'number', min: 0, default: 0 },
  permissionTimeoutMs: { type: 'number', min: 0, default: Infinity },
  onDiagnostic: { type: 'function' },
} as const satisfies OptionRules<AcpBridgeOptions>

const LIMIT_RULES = {
  maxConnections: { type: 'number', default: 4096 },
  maxAgents: { type: 'number' },
  maxAgentsPerOwner: { type: 'number', default: 32 },
  maxSessions: { type: 'number', default: 1024 },
  maxPendingRequests: { type: 'number', default: 1024 },
  maxBodyBytes: { type: 'number', default: 16_777_216 },
  maxIdLength: { type: 'number', default: 1024 },
  maxTranscriptBytes: { type: 'number', default: 16_777_216 },
  maxTotalTranscriptBytes: { type: 'number', default: 268_435_456 },
  maxRingBytes: { type: 'number', default: 4_194_304 },
  maxReplies: { type: 'number', default: 256 },
  maxReplyBytes: { type: 'number', default: 4_194_304 },
  maxTotalReplyBytes: { type: 'number', default: 67_108_864 },
} as const satisfies OptionRules<AcpLimits>

const DAY_MS = 86_400_000

export type BridgeSettings = ReturnType<typeof checkBridgeOptions>

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkBridgeOptions(options: AcpBridgeOptions) {
  const checked = readOptions(options, BRIDGE_RULES)
  const limits = readOptions<AcpLimits, typeof LIMIT_RULES>(checked.limits ?? {}, LIMIT_RULES)
  return {
    ...checked,
    allowedHosts: lowercaseList('allowedHosts', checked.allowedHosts),
    allowedOrigins: lowercaseList('allowedOrigins', checked.allowedOrigins),
    // For these five, 0 also means no limit.
    maxUnattendedMs: (checked.maxUnattendedMs ?? Math.max(DAY_MS, checked.agentGraceMs)) || Infinity,
    openTimeoutMs: checked.openTimeoutMs || Infinity,
    cancelTimeoutMs: checked.cancelTimeoutMs || Infinity,
    permissionTimeoutMs: checked.permissionTimeoutMs || Infinity,
    maxDurationMs: checked.maxDurationMs || Infinity,
    onDiagnostic: bindContext(checked.onDiagnostic),
    limits: { ...limits, maxAgents: limits.maxAgents ?? limits.maxConnections },
  } as const
}

function lowercaseList(name: string, values: readonly string[] | undefined): string[] | undefined {
  if (values === undefined) return undefined
  if (!Array.isArray(values) || !values.every((value) => typeof value === 'string')) {
    throw wrongType(name, 'an array of strings', values)
  }
  return values.map((value) => value.toLowerCase())
}
