/*
 * How each kind of `session/update` is retained for clients that join a session later. A test compares the table with the SDK's
 * schemas, so a new kind needs a decision here. The rules are those of version 2; versions.ts has the exceptions of version 1.
 */

import { type Fields, fieldsOf } from './messages.ts'

/**
 * - `history`: part of the conversation, which the transcript folds by ID.
 * - `current`: only the current value matters. It is sent after any history, whenever a client opens the session.
 * - `live`: not retained.
 */
export type Retention = 'history' | 'current' | 'live'

/** Something that updates create and change, such as a message or a tool call. */
export interface EntityType {
  /** The kind of update that sets its fields. */
  readonly upsert: string
  /** The field that identifies it within its session. */
  readonly id: string
  /** The field that chunks append to, and its value without any content. */
  readonly chunked?: readonly [field: string, empty: unknown]
}

/** Reads and writes the streamed part of a chunk as a string, so that consecutive chunks can be stored as one. */
export interface ChunkText {
  read(chunk: Fields): string | undefined
  write(chunk: Fields, text: string): Fields
}

/** With an empty rule, as for unknown kinds, every update is part of the history as it is. */
export interface UpdateRule {
  readonly retention?: Retention
  readonly entity?: EntityType
  /** What the update does to its entity or current value. `create` starts a new entity even if the ID is known. */
  readonly operation?: 'create' | 'patch' | 'replace' | 'append' | 'remove'
  /** The field of the update that contains the entity, if the ID is not at the top level. */
  readonly within?: string
  readonly text?: ChunkText
  /** In a patch, `null` clears a field, except these, which it leaves unchanged. */
  readonly ignoresNull?: 'all' | readonly string[]
  /** A patch merges `_meta` by key, unless that replaces the earlier one, or each one has to be retained. */
  readonly meta?: 'replace' | 'retain-each'
  /** Applies the update to the result that later clients get for opening the session. */
  readonly patchResult?: (update: Fields, result: Fields) => Fields
}

export type UpdateRules = Readonly<Record<string, UpdateRule>>

export const TEXT_CONTENT: ChunkText = {
  read({ content }) {
    const { type, text } = fieldsOf(content)
    return type === 'text' && typeof text === 'string' ? text : undefined
  },
  write: (chunk, text) => ({ ...chunk, content: { ...fieldsOf(chunk.content), text } }),
}

/** One character per byte. Each chunk has its own padding, so base64 cannot simply be concatenated. */
const BASE64_DATA: ChunkText = {
  read({ data }) {
    try {
      return typeof data === 'string' ? atob(data) : undefined
    } catch {
      return undefined
    }
  },
  write: (chunk, bytes) => ({ ...chunk, data: btoa(bytes) }),
}

const USER_MESSAGE: EntityType = { upsert: 'user_message', id: 'messageId', chunked: ['content', []] }
const AGENT_MESSAGE: EntityType = { upsert: 'agent_message', id: 'messageId', chunked: ['content', []] }
const THOUGHT: EntityType = { upsert: 'agent_thought', id: 'messageId', chunked: ['content', []] }
const SESSION_MESSAGE: EntityType = { upsert: 'session_message', id: 'messageId', chunked: ['content', []] }
const TERMINAL: EntityType = {
  upsert: 'terminal_update',
  id: 'terminalId',
  chunked: ['output', { data: '' }],
}
const COMPACTION: EntityType = { upsert: 'compaction_update', id: 'compactionId', chunked: ['summary', []] }
const PLAN: EntityType = { upsert: 'plan_update', id: 'planId' }
const CURSOR: EntityType = { upsert: 'cursor_update', id: 'cursorId' }
export const TOOL_CALL: EntityType = {
  upsert: 'tool_call_update',
  id: 'toolCallId',
  chunked: ['content', []],
}
export const SUBAGENT: EntityType = { upsert: 'subagent_update', id: 'sessionId' }

export const UPDATES: UpdateRules = {
  user_message: { entity: USER_MESSAGE, operation: 'patch' },
  // A user's blocks are not streamed, so they stay apart.
  user_message_chunk: { entity: USER_MESSAGE, operation: 'append' },
  agent_message: { entity: AGENT_MESSAGE, operation: 'patch' },
  agent_message_chunk: { entity: AGENT_MESSAGE, operation: 'append', text: TEXT_CONTENT },
  agent_thought: { entity: THOUGHT, operation: 'patch' },
  agent_thought_chunk: { entity: THOUGHT, operation: 'append', text: TEXT_CONTENT },
  session_message: { entity: SESSION_MESSAGE, operation: 'patch' },
  session_message_chunk: { entity: SESSION_MESSAGE, operation: 'append', text: TEXT_CONTENT },
  tool_call: { entity: TOOL_CALL, operation: 'create' },
  tool_call_update: { entity: TOOL_CALL, operation: 'patch' },
  tool_call_content_chunk: { entity: TOOL_CALL, operation: 'append' },
  terminal_update: { entity: TERMINAL, operation: 'patch' },
  terminal_output_chunk: { entity: TERMINAL, operation: 'append', text: BASE64_DATA },
  compaction_update: { entity: COMPACTION, operation: 'patch' },
  compaction_summary_chunk: { entity: COMPACTION, operation: 'append', text: TEXT_CONTENT },
  plan_update: { entity: PLAN, operation: 'replace', within: 'plan' },
  plan_removed: { entity: PLAN, operation: 'remove' },
  cursor_update: { entity: CURSOR, operation: 'patch', ignoresNull: ['anchor'] },
  subagent_update: { entity: SUBAGENT, operation: 'patch' },
  // Replayed in its place, where the client removes what it has undone.
  session_rewound: {},

  state_update: { retention: 'current', operation: 'replace' },
  plan: { retention: 'current', operation: 'replace' },
  session_info_update: { retention: 'current', operation: 'patch' },
  usage_update: { retention: 'current', operation: 'patch' },
  prompt_suggestions_update: { retention: 'current', operation: 'replace' },
  available_commands_update: {
    retention: 'current',
    operation: 'replace',
    patchResult: ({ availableCommands }) => ({ availableCommands }),
  },
  config_option_update: {
    retention: 'current',
    operation: 'replace',
    patchResult: ({ configOptions }) => ({ configOptions }),
  },
  current_mode_update: {
    retention: 'current',
    operation: 'replace',
    patchResult: ({ currentModeId }, { modes }) =>
      modes ? { modes: { ...fieldsOf(modes), currentModeId } } : {},
  },

  notice: { retention: 'live' },
  // Clients add these up, so a replay would count the tokens twice.
  token_usage: { retention: 'live' },
  // The bridge sends its own to each client whose replay has ended.
  replay_complete: { retention: 'live' },
}

const EMPTY_RULE: UpdateRule = {}

export function updateRuleOf({ sessionUpdate: kind }: Fields, rules: UpdateRules): UpdateRule {
  return (typeof kind === 'string' && Object.hasOwn(rules, kind) && rules[kind]) || EMPTY_RULE
}

/** The same in both versions. */
export function retentionOf(update: Fields): Retention {
  return updateRuleOf(update, UPDATES).retention ?? 'history'
}
