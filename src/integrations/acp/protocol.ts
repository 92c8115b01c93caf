/*
 * How the bridge and the client treat each method and session parameter of ACP versions 1 and 2, stable and unstable.
 * A test compares these tables with the SDK's schemas, so a new member needs a decision here.
 */

import { type Fields, fieldsOf, type Message, notification } from './messages.ts'

/**
 * With an empty rule, as for extension methods, a client's call goes to the agent and the response back to that client. An agent's
 * call goes to every client in the session that it names, or to all clients if it names none.
 */
export interface MethodRule {
  /** What a successful response means. `inspect` works on a stored session without opening it. */
  readonly effect?: 'create' | 'open' | 'end' | 'inspect' | 'login' | 'logout' | 'configure-provider'
  /** Over HTTP, the call needs `Acp-Session-Id` even if its params name no session. */
  readonly needsSession?: true
  /** The agent must stop the session's turn. */
  readonly cancelsTurn?: true
  /**
   * The only client that gets a request which acts on a client, because otherwise every tab would run it: the one that declared the
   * MCP server, or the connected one that last opened or prompted the session.
   */
  readonly recipient?: 'mcp-host' | 'active-client'
  /** A notification about no session that holds until the next one, so clients that connect later get the last one too. */
  readonly isCurrentValue?: true
  /** The update that tells the session's other clients what the request changed. */
  readonly announce?: (params: Fields, result: Fields) => Fields | undefined
  /** For a change that has no update kind: the fields to replace in the result that later clients get for opening the session. */
  readonly patchResult?: (params: Fields, result: Fields) => Fields
}

export const METHODS: Readonly<Record<string, MethodRule>> = {
  // Client to agent
  initialize: {},
  authenticate: { effect: 'login' },
  logout: { effect: 'logout' },
  'auth/login': { effect: 'login' },
  'auth/logout': { effect: 'logout' },
  'auth/status': {},
  'quota/status': {},
  'providers/list': {},
  'providers/set': { effect: 'configure-provider' },
  'providers/disable': { effect: 'configure-provider' },
  'session/list': {},
  'session/new': { effect: 'create' },
  'session/fork': { effect: 'create', needsSession: true },
  'session/load': { effect: 'open', needsSession: true },
  'session/resume': { effect: 'open', needsSession: true },
  'session/close': { effect: 'end', needsSession: true, cancelsTurn: true },
  'session/delete': { effect: 'end', needsSession: true },
  'session/archive': { effect: 'end', needsSession: true, cancelsTurn: true },
  'session/unarchive': { effect: 'inspect', needsSession: true },
  'session/status': { effect: 'inspect', needsSession: true },
  'session/options': { effect: 'inspect' },
  'session/set_title': {
    effect: 'inspect',
    needsSession: true,
    announce: (params, { title = params.title }) => ({ sessionUpdate: 'session_info_update', title }),
  },
  'session/set_mode': {
    needsSession: true,
    announce: ({ modeId }) => ({ sessionUpdate: 'current_mode_update', currentModeId: modeId }),
  },
  'session/set_config_option': {
    needsSession: true,
    announce: (_, { configOptions }) =>
      configOptions ? { sessionUpdate: 'config_option_update', configOptions } : undefined,
  },
  // Not in the current schemas, but older agents have it.
  'session/set_model': {
    needsSession: true,
    patchResult: ({ modelId }, { models }) =>
      models ? { models: { ...fieldsOf(models), currentModelId: modelId } } : {},
  },
  'session/prompt': { needsSession: true },
  'session/cancel': { needsSession: true, cancelsTurn: true },
  'session/rewind': { needsSession: true },
  'tool_call/cancel': { needsSession: true },
  'terminal/cancel': { needsSession: true },

  // Agent to client
  'session/update': {},
  'session/request_permission': {},
  'elicitation/create': {},
  'elicitation/complete': {},
  'auth/status_update': { isCurrentValue: true },
  // The Claude and Codex agents send the same as an extension.
  '_auth/status_update': { isCurrentValue: true },
  'quota/status_update': { isCurrentValue: true },
  'fs/read_text_file': { recipient: 'active-client' },
  'fs/write_text_file': { recipient: 'active-client' },
  'terminal/create': { recipient: 'active-client' },
  'terminal/output': { recipient: 'active-client' },
  'terminal/release': { recipient: 'active-client' },
  'terminal/wait_for_exit': { recipient: 'active-client' },
  'terminal/kill': { recipient: 'active-client' },

  // Both directions
  '$/cancel_request': {},
  'mcp/message': { recipient: 'mcp-host' },

  // Proxy chains live behind the bridge. A connection cannot start with `proxy/initialize`.
  'proxy/initialize': {},
  'proxy/successor': {},
}

/**
 * What the client sends when it reopens a session:
 *
 * - `repeat`: the value from the request that last opened it. This is the default for unknown parameters.
 * - `sticky`: the same, but an earlier value survives a request that omits it.
 * - `once`: nothing, because the value applied to that request only.
 */
export const SESSION_PARAMS: Readonly<Record<string, 'repeat' | 'sticky' | 'once'>> = {
  cwd: 'repeat',
  mcpServers: 'repeat',
  additionalDirectories: 'repeat',
  _meta: 'repeat',
  systemPrompt: 'sticky',
  configOptions: 'sticky',
  sessionId: 'once',
  cursorId: 'once',
  replayFrom: 'once',
}

const EMPTY_RULE: MethodRule = {}

export function ruleOf({ method }: Pick<Message, 'method'>): MethodRule {
  return (typeof method === 'string' && Object.hasOwn(METHODS, method) && METHODS[method]) || EMPTY_RULE
}

export function isExtension(message: Pick<Message, 'method'>): boolean {
  return ruleOf(message) === EMPTY_RULE
}

/** The payload of a `session/update`; undefined for any other message. */
export function updateIn({ method, params }: Message): Fields | undefined {
  return method === 'session/update' ? fieldsOf(fieldsOf(params).update) : undefined
}

export function updateNotification(sessionId: string, update: Fields): Message {
  return notification('session/update', { sessionId, update })
}
