/** The options of a bridge: checked when it is created, with every default filled in. */

import { check, option, wrongType } from '../../internal/check.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../../internal/misspelled-options.ts'
import type { MessageStream } from '../messages.ts'
import type { AcpDiagnostic } from './diagnostics.ts'

/** The connection for which an agent is started. Others may join it. */
export interface AgentContext {
  readonly connectionId: string
  /** The POST of `initialize`, or the request that has opened the WebSocket. */
  readonly request: Request
  /** Who sent it, if `authorize` returned a name. */
  readonly owner: string | undefined
  /** Aborts when nobody needs the agent any more, or the bridge is closed. This is the time to end a child process. */
  readonly signal: AbortSignal
}

/** Every limit is for one connection, unless it says otherwise. `Infinity` = none. */
export interface AcpLimits {
  /** Connections of the bridge, default 4096. One more `initialize` is answered 503. */
  maxConnections?: number | undefined
  /**
   * Running agents of the bridge; default: `maxConnections`. At the limit, an agent without a connection or a running turn is closed
   * to make room, the same owner's if possible. If there is none, `initialize` gets a 503.
   */
  maxAgents?: number | undefined
  /** The same for the agents of one owner, default 32. Reaching it never closes another owner's agent. */
  maxAgentsPerOwner?: number | undefined
  /** Sessions that have a stream, default 1024. A GET or POST for one more is answered 409. */
  maxSessions?: number | undefined
  /**
   * Client requests that the agent has not answered, default 1024, and as many client messages that it has not read. One more
   * POST is answered 429.
   */
  maxPendingRequests?: number | undefined
  /** Bytes of the body of one POST, default 16,777,216. A larger one is answered 413. */
  maxBodyBytes?: number | undefined
  /** Characters of a session id or a request id, default 1024. A longer one is answered 400. */
  maxIdLength?: number | undefined
  /** Bytes of JSON that are kept of each session, for clients that join it later; default 16,777,216. The oldest go first. */
  maxTranscriptBytes?: number | undefined
  /**
   * Bytes of JSON that are kept so of all sessions of the bridge, default 268,435,456. Above that, the session in which nothing was
   * said for longest is forgotten first. Its agent loads it again for the next client, as soon as no turn runs.
   */
  maxTotalTranscriptBytes?: number | undefined
  /** Bytes of JSON that one stream keeps for replay, default 4,194,304. */
  maxRingBytes?: number | undefined
  /** Answers that one stream keeps until the client has confirmed them, default 256. */
  maxReplies?: number | undefined
  /** Bytes of those answers in one stream, default 4,194,304. */
  maxReplyBytes?: number | undefined
  /** Bytes of those answers in the whole bridge, default 67,108,864. */
  maxTotalReplyBytes?: number | undefined
}

export interface AcpBridgeOptions {
  /**
   * Starts an agent for a new connection and returns its two streams: `readable` has what the agent says, `writable` takes
   * what it is sent. Both are closed when nobody needs the agent any more. If this throws or rejects, that `initialize` alone fails.
   */
  connectAgent: (context: AgentContext) => MessageStream | Promise<MessageStream>
  /**
   * Called with each request before anything else. A string lets it in, and names its owner: the owner's connections share an
   * agent, and nobody else can reach them. `true` lets it in without an owner. A `Response` is sent as it is. Anything else is
   * answered 401, also the empty string and an error. It must not read the body.
   *
   * Default: everybody is let in, and a connection is protected by nothing but its id, which nobody can guess.
   */
  authorize?:
    | ((request: Request) => boolean | string | Response | Promise<boolean | string | Response>)
    | undefined
  /**
   * The values of the `Host` header with which a client may start an agent: names with their port, as `agents.example.com` or
   * `localhost:3000`. Default: those of this machine (`localhost`, `127.0.0.1`, `[::1]`) with any port; any at all if there is
   * `authorize`. Any other is answered 403.
   */
  allowedHosts?: readonly string[] | undefined
  /**
   * The origins from whose pages an agent may be started, as `https://app.example.com`. The origin of the bridge itself is one of
   * them, unless there is `authorize` without `allowedHosts`.
   *
   * Default: those of this machine with any port; any at all if there is `authorize`. Any other is answered 403. A browser
   * sends cookies with a WebSocket to another origin: name the origins if `authorize` looks at cookies.
   */
  allowedOrigins?: readonly string[] | undefined
  /**
   * How long the stream of a session waits for its client to come back, default 60,000 ms. After that the client has to load the
   * session again, and its turn is cancelled if no other client is in the session and `agentGraceMs` does not apply. The client has
   * the same time to open the stream of a new session, or `connectionGraceMs` if this is 0.
   */
  sessionGraceMs?: number | undefined
  /**
   * How long a connection lives without its own stream, default 60,000 ms, from the answer to `initialize` on. It lives on
   * while one of its sessions has a stream, or may still get it back.
   */
  connectionGraceMs?: number | undefined
  /**
   * How long an agent lives while no client of its owner is connected, default 600,000 ms. Its turns go on meanwhile. Only for
   * agents that a later connection can find: `authorize` has named the owner, and the client has declared neither `fs` nor
   * `terminal`. Any other agent ends with its last connection.
   */
  agentGraceMs?: number | undefined
  /**
   * How long an agent may stay completely silent after a client has cancelled a turn or a request, default 10,000 ms; 0 or `Infinity`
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
   * How long the user may take to answer `session/request_permission`, whether connected or not. After that the agent is told
   * that the permission is cancelled. Default `Infinity`: as long as the session lives.
   */
  permissionTimeoutMs?: number | undefined
  /** Called with what happens, for logs and metrics. Errors that it throws are ignored. */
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
    // 0 also means no limit.
    cancelTimeoutMs: ms('cancelTimeoutMs', 10_000) || Infinity,
    permissionTimeoutMs: ms('permissionTimeoutMs', Infinity) || Infinity,
    onDiagnostic: option(options, 'onDiagnostic', 'function'),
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
