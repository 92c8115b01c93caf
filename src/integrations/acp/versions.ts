/* Everything in which ACP versions 1 and 2 differ for the bridge and the client. */

import { type Fields, fieldsOf, type Message } from './messages.ts'
import { TEXT_CONTENT, TOOL_CALL, UPDATES, type UpdateRules } from './updates.ts'

/** The history that a request to open a session asks for. Only the agent understands a `custom` cursor. */
export type RequestedHistory = 'none' | 'all' | 'custom'

export interface ProtocolVersion {
  /** The agent implements the method, according to its `initialize` result. */
  supports(method: 'session/load' | 'session/resume' | 'session/close', initializeResult: Fields): boolean
  /** The request that replays a session's whole history, without the session's own parameters. */
  readonly historyRequest: { readonly method: 'session/load' | 'session/resume'; readonly params: Fields }
  /** To be called with a `session/load` or `session/resume` request. */
  historyRequestedBy(request: Pick<Message, 'method' | 'params'>): RequestedHistory
  /**
   * The agent echoes and queues prompts, and reports its work with `state_update`. Otherwise a turn lasts until the response to
   * its prompt, and the bridge does the rest.
   */
  readonly agentManagesTurns: boolean
  /** A replay empties each entity before its chunks, and ends with `replay_complete`. */
  readonly delimitsReplay: boolean
  /** A client applies the tool call of a permission request like an update. */
  readonly upsertsPermissionSubject: boolean
  /** The agent may use a client's `fs` and `terminal`. */
  readonly hasClientResources: boolean
  /** The lists that are empty if a request to open a session omits them. */
  readonly emptyIfOmitted: readonly string[]
  readonly updates: UpdateRules
}

const VERSION_1: ProtocolVersion = {
  supports(method, { agentCapabilities }) {
    const { loadSession, sessionCapabilities } = fieldsOf(agentCapabilities)
    const { resume, close } = fieldsOf(sessionCapabilities)
    return method === 'session/load'
      ? loadSession === true
      : Boolean(method === 'session/close' ? close : resume)
  },
  historyRequest: { method: 'session/load', params: {} },
  historyRequestedBy: ({ method }) => (method === 'session/load' ? 'all' : 'none'),
  agentManagesTurns: false,
  delimitsReplay: false,
  upsertsPermissionSubject: false,
  hasClientResources: true,
  emptyIfOmitted: ['additionalDirectories'],
  updates: {
    ...Object.fromEntries(
      Object.entries(UPDATES).map(([kind, rule]) => [kind, { ...rule, meta: 'replace' }]),
    ),
    // A message is a run of consecutive chunks. Its ID is optional.
    user_message_chunk: {},
    agent_message_chunk: { text: TEXT_CONTENT },
    agent_thought_chunk: { text: TEXT_CONTENT },
    // Agents stream terminal output in `_meta`.
    tool_call_update: { entity: TOOL_CALL, operation: 'patch', ignoresNull: 'all', meta: 'retain-each' },
    // The result that opens a session has no commands.
    available_commands_update: { retention: 'current', operation: 'replace' },
  },
}

const VERSION_2: ProtocolVersion = {
  supports: (method, { capabilities }) =>
    method !== 'session/load' && Boolean(fieldsOf(capabilities).session),
  historyRequest: { method: 'session/resume', params: { replayFrom: { type: 'start' } } },
  historyRequestedBy({ params }) {
    const { replayFrom } = fieldsOf(params)
    if (replayFrom === undefined || replayFrom === null) return 'none'
    return fieldsOf(replayFrom).type === 'start' ? 'all' : 'custom'
  },
  agentManagesTurns: true,
  delimitsReplay: true,
  upsertsPermissionSubject: true,
  hasClientResources: false,
  emptyIfOmitted: ['additionalDirectories', 'mcpServers'],
  updates: UPDATES,
}

/** The `protocolVersion` in the params or the result of `initialize`. Anything but a number counts as 1. */
export function versionNumberIn(value: unknown): number {
  const { protocolVersion } = fieldsOf(value)
  return typeof protocolVersion === 'number' ? protocolVersion : 1
}

/** The version that the agent chose in its `initialize` result, which may be lower than the one that the client offered. */
export function negotiatedVersion(initializeResult: unknown): ProtocolVersion {
  return versionNumberIn(initializeResult) >= 2 ? VERSION_2 : VERSION_1
}
