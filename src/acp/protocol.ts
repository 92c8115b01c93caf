/*
 * How the bridge and the client treat each method, update kind and session parameter of ACP versions 1 and 2, stable and unstable.
 * A test compares these tables with the SDK's schemas, so a new member needs a decision here.
 */

import { type Fields, fieldsOf, type Message } from './messages.ts'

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
  /** Only the client that hosts the MCP server gets the request. Otherwise every tab would run the tool. */
  readonly toMcpHost?: true
  /** The update that tells the session's other clients what the request changed. */
  readonly announce?: (params: Fields, result: Fields) => Fields | undefined
  /** For a change that has no update kind: the fields to replace in the `session/load` result of later clients. */
  readonly patchState?: (params: Fields, state: Fields) => Fields
}

export const METHODS: Readonly<Record<string, MethodRule>> = {
  // Client to agent
  initialize: {},
  authenticate: { effect: 'login' },
  logout: { effect: 'logout' },
  'auth/login': { effect: 'login' },
  'auth/logout': { effect: 'logout' },
  'auth/status': {},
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
    patchState: ({ modelId }, { models }) =>
      models ? { models: { ...fieldsOf(models), currentModelId: modelId } } : {},
  },
  'session/prompt': { needsSession: true },
  'session/cancel': { needsSession: true, cancelsTurn: true },
  'tool_call/cancel': { needsSession: true },
  'terminal/cancel': { needsSession: true },

  // Agent to client. A client that offers files or a terminal never shares its agent.
  'session/update': {},
  'session/request_permission': {},
  'elicitation/create': {},
  'elicitation/complete': {},
  'auth/status_update': {},
  'fs/read_text_file': {},
  'fs/write_text_file': {},
  'terminal/create': {},
  'terminal/output': {},
  'terminal/release': {},
  'terminal/wait_for_exit': {},
  'terminal/kill': {},

  // Both directions
  '$/cancel_request': {},
  'mcp/message': { toMcpHost: true },

  // Proxy chains live behind the bridge. A connection cannot start with `proxy/initialize`.
  'proxy/initialize': {},
  'proxy/successor': {},
}

/**
 * What a client that joins a session later gets of an update:
 *
 * - `history`: every one, in order. This is the default for unknown kinds.
 * - `state`: the same, and the current value if it resumes without history or the history is truncated.
 * - `latest`: only the last one, after the history.
 * - `live`: nothing.
 */
export type Retention = 'history' | 'state' | 'latest' | 'live'

export const UPDATES: Readonly<Record<string, Retention>> = {
  user_message: 'history',
  user_message_chunk: 'history',
  agent_message: 'history',
  agent_message_chunk: 'history',
  agent_thought: 'history',
  agent_thought_chunk: 'history',
  session_message: 'history',
  session_message_chunk: 'history',
  tool_call: 'history',
  tool_call_update: 'history',
  tool_call_content_chunk: 'history',
  terminal_update: 'history',
  terminal_output_chunk: 'history',
  plan: 'history',
  plan_update: 'history',
  plan_removed: 'history',
  compaction_update: 'history',
  compaction_summary_chunk: 'history',
  cursor_update: 'history',
  // The current values of these two are in the response that opens the session.
  current_mode_update: 'history',
  config_option_update: 'history',
  // Version 2 sessions are not shared. Their transcript only buffers the agent's replay, where these two must keep their place.
  state_update: 'history',
  replay_complete: 'history',
  available_commands_update: 'state',
  session_info_update: 'state',
  usage_update: 'state',
  subagent_update: 'state',
  prompt_suggestions_update: 'latest',
  notice: 'live',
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

export function ruleOf({ method }: Pick<Message, 'method'>): MethodRule {
  return lookUp(METHODS, method) ?? {}
}

export function retentionOf({ sessionUpdate }: Fields): Retention {
  return lookUp(UPDATES, sessionUpdate) ?? 'history'
}

/** The payload of a `session/update`; undefined for any other message. */
export function updateIn({ method, params }: Message): Fields | undefined {
  return method === 'session/update' ? fieldsOf(fieldsOf(params).update) : undefined
}

function lookUp<Value>(table: Readonly<Record<string, Value>>, name: unknown): Value | undefined {
  return typeof name === 'string' && Object.hasOwn(table, name) ? table[name] : undefined
}
