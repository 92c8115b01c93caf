/* What a client shows after a sequence of updates. Written from the patch rules of the ACP schemas; shares no code with the bridge. */

import { isDeepStrictEqual } from 'node:util'
import type { Message } from '../../../support/acp/agent.ts'

export type Version = 1 | 2

interface Session {
  /** Messages, tool calls, terminals, compactions, subagents and unknown updates, in order of first appearance. */
  timeline: Message[]
  /** Plans, cursors and the values that have no position in the conversation. */
  values: Record<string, Message>
}

const ID_FIELDS: Record<string, string> = {
  user_message: 'messageId',
  agent_message: 'messageId',
  agent_thought: 'messageId',
  session_message: 'messageId',
  tool_call_update: 'toolCallId',
  terminal_update: 'terminalId',
  compaction_update: 'compactionId',
  subagent_update: 'sessionId',
}

/** For each kind of chunk, the upsert of its entity and the field to which it appends. */
export const CHUNKS: Record<string, { upsert: string; id: string; field: string }> = {
  user_message_chunk: { upsert: 'user_message', id: 'messageId', field: 'content' },
  agent_message_chunk: { upsert: 'agent_message', id: 'messageId', field: 'content' },
  agent_thought_chunk: { upsert: 'agent_thought', id: 'messageId', field: 'content' },
  session_message_chunk: { upsert: 'session_message', id: 'messageId', field: 'content' },
  tool_call_content_chunk: { upsert: 'tool_call_update', id: 'toolCallId', field: 'content' },
  terminal_output_chunk: { upsert: 'terminal_update', id: 'terminalId', field: 'output' },
  compaction_summary_chunk: { upsert: 'compaction_update', id: 'compactionId', field: 'summary' },
}

const STREAMED_FIELDS = new Set(['content', 'summary', 'output'])
const isEmpty = (value: unknown) => value === null || (Array.isArray(value) && value.length === 0)

export class View {
  readonly #version: Version
  readonly #sessions = new Map<string, Session>()

  constructor(version: Version) {
    this.#version = version
  }

  /** Plain data that is equal for equal views. */
  snapshot(): Record<string, Session> {
    const isUsed = ({ timeline, values }: Session) => timeline.length + Object.keys(values).length > 0
    const sessions = structuredClone([...this.#sessions].filter(([, session]) => isUsed(session)))
    // In version 1, the sender, the bridge and the agent each have their own ID for a prompt.
    for (const entry of sessions.flatMap(([, { timeline }]) => timeline)) {
      if (/^(resumable-bus-|prompt )/.test(entry.id)) entry.id = 'prompt'
    }
    return Object.fromEntries(sessions)
  }

  session(id: string): Session {
    const session = this.#sessions.get(id) ?? { timeline: [], values: {} }
    this.#sessions.set(id, session)
    return session
  }

  /** The text of the conversation, with user messages in brackets. */
  text(sessionId: string): string {
    const textOf = ({ type, content = [] }: Message) => {
      const text = content.map(({ block }: Message) => block.text ?? '').join('')
      return type === 'user_message' ? `[${text}]` : type === 'agent_message' ? text : ''
    }
    return this.session(sessionId).timeline.map(textOf).join('')
  }

  clear(): void {
    this.#sessions.clear()
  }

  /** Applies the response that opened a session. */
  opened(sessionId: string, { configOptions, availableCommands, modes }: Message): void {
    const { values } = this.session(sessionId)
    if (this.#version === 2) {
      assign(values, { configOptions: configOptions ?? null, availableCommands: availableCommands ?? null })
    } else {
      assign(values, { ...(configOptions && { configOptions }), ...(modes && { mode: modes.currentModeId }) })
    }
  }

  /** Applies the tool call of a permission request as an editor does, and returns that update. */
  applyRequest({ sessionId, subject, toolCall = subject?.toolCall }: Message): Message | undefined {
    if (!toolCall?.title) return undefined
    const isNew =
      this.#version === 1 && !this.session(sessionId).timeline.some(({ id }) => id === toolCall.toolCallId)
    const update = { ...toolCall, sessionUpdate: isNew ? 'tool_call' : 'tool_call_update' }
    this.apply(sessionId, update)
    return update
  }

  apply(sessionId: string, update: Message): void {
    const { sessionUpdate: kind, ...fields } = structuredClone(update)
    const { timeline, values } = this.session(sessionId)
    const patchValue = (key: string, patch: Message) => {
      const value = this.#patch(values[key] ?? {}, patch)
      assign(values, { [key]: Object.keys(value).length > 0 ? value : null })
    }
    switch (kind) {
      case 'notice':
      case 'token_usage':
        return
      case 'replay_complete':
        // What a replay says about the state and capabilities of children is historical.
        delete values.state
        for (const entry of timeline) {
          if (entry.type === 'subagent_update') assign(entry, { state: null, capabilities: null })
        }
        return
      case 'state_update':
        // A session without a state is idle.
        assign(values, { state: isDeepStrictEqual(fields, { state: 'idle' }) ? null : fields })
        return
      case 'plan':
        assign(values, { plan: fields })
        return
      case 'plan_update':
        assign(values, { [`plan ${fields.plan.planId}`]: fields })
        return
      case 'plan_removed':
        assign(values, { [`plan ${fields.planId}`]: null })
        return
      case 'available_commands_update':
        assign(values, { availableCommands: fields.availableCommands })
        return
      case 'config_option_update':
        assign(values, { configOptions: fields.configOptions })
        return
      case 'current_mode_update':
        assign(values, { mode: fields.currentModeId })
        return
      case 'prompt_suggestions_update':
        assign(values, { suggestions: fields.suggestions })
        return
      case 'session_info_update':
      case 'usage_update':
        patchValue(kind, fields)
        return
      case 'cursor_update':
        if (fields.anchor === null) delete fields.anchor
        patchValue(`cursor ${fields.cursorId}`, fields)
        return
      default:
        this.#applyToTimeline(timeline, kind, fields)
    }
  }

  #applyToTimeline(timeline: Message[], kind: string, fields: Message): void {
    const create = (type: string, id: unknown) => timeline[timeline.push({ type, id }) - 1]
    const find = (type: string, id: unknown) =>
      timeline.filter((entry) => entry.type === type && entry.id === id).at(-1) ?? create(type, id)
    const chunk = CHUNKS[kind]
    const idField = ID_FIELDS[kind]

    if (this.#version === 1 && (kind === 'tool_call' || kind === 'tool_call_update')) {
      const { toolCallId, _meta, ...rest } = fields
      const entry = (kind === 'tool_call' ? create : find)('tool_call_update', toolCallId)
      if (kind === 'tool_call') entry.isAnnounced = true
      this.#patch(entry, Object.fromEntries(Object.entries(rest).filter(([, value]) => value !== null)))
      // Version 1 has no merge rule, and agents stream terminal output here.
      if (_meta) entry.metas = [...(entry.metas ?? []), _meta]
    } else if (chunk) {
      const id = fields[chunk.id] ?? undefined
      const last = timeline.at(-1)
      const groupsByAdjacency = this.#version === 1 && /^(user|agent)_/.test(kind)
      if (groupsByAdjacency && fields.content.text === '') return
      const isAdjacent = last?.type === chunk.upsert && last.id === id
      const entry = groupsByAdjacency && !isAdjacent ? create(chunk.upsert, id) : find(chunk.upsert, id)
      append(entry, chunk.field, fields.content ?? bytesOf(fields), fields._meta)
    } else if (idField) {
      const { [idField]: id, ...rest } = fields
      this.#patch(find(kind, id), rest)
    } else timeline.push({ type: kind, fields })
  }

  /** An omitted field is unchanged, `null` clears it, and a value replaces it. In version 2, `_meta` is patched by key. */
  #patch(entity: Message, patch: Message): Message {
    for (const [field, value] of Object.entries<Message>(patch)) {
      if (field === '_meta' && value && this.#version === 2) {
        entity._meta ??= {}
        assign(entity._meta, value)
        if (Object.keys(entity._meta).length === 0) delete entity._meta
      } else if (STREAMED_FIELDS.has(field)) {
        delete entity[field]
        const blocks = field === 'output' && value ? [bytesOf(value)] : value
        for (const block of blocks ?? []) append(entity, field, block)
      } else assign(entity, { [field]: value })
    }
    return entity
  }
}

function assign(target: Message, fields: Message): void {
  for (const [key, value] of Object.entries(fields)) {
    if (isEmpty(value)) delete target[key]
    else target[key] = value
  }
}

/** Terminal output as a text block with one character per byte. */
const bytesOf = ({ data }: Message) => ({ type: 'text', text: atob(data) })

/** Adjacent text blocks that differ only in their text count as their concatenation. */
function append(entity: Message, field: string, content: Message, meta?: Message): void {
  const isWrapped = content.type === 'content'
  const item = { block: isWrapped ? content.content : content, ...(meta && { meta }) }
  if (item.block.text === '') return
  entity[field] ??= []
  const last = entity[field].at(-1)
  const withoutText = ({ block, meta }: Message) => ({ ...block, text: '', meta })
  if (last && item.block.type === 'text' && isDeepStrictEqual(withoutText(last), withoutText(item))) {
    last.block.text += item.block.text
  } else entity[field].push(item)
}
