/* Arbitrary session updates of every kind. IDs come from small sets, so that updates often meet in one entity. */

import * as fc from 'fast-check'
import type { Message } from '../../../support/acp/agent.ts'
import { textBlock } from './model-agent.ts'
import type { Version } from './view.ts'

type Fields = Record<string, fc.Arbitrary<unknown>>

const oneOf = (...values: unknown[]) => fc.constantFrom(...values)
const orNull = (value: fc.Arbitrary<unknown>) => fc.option(value, { freq: 4 })
const nullable = (fields: Fields): Fields =>
  Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, orNull(value)]))
const list = (item: fc.Arbitrary<unknown>) => fc.array(item, { maxLength: 2 })

/** An object in which each optional field is omitted half of the time. */
function object(required: Fields, optional: Fields = {}): fc.Arbitrary<Message> {
  const fields = Object.entries(optional).map(([name, value]) => [
    name,
    fc.option(value, { nil: undefined, freq: 2 }),
  ])
  return fc
    .record({ ...required, ...Object.fromEntries(fields) })
    .map((value) => JSON.parse(JSON.stringify(value)))
}

const kind = (name: string | string[], required: Fields, optional?: Fields) =>
  object({ sessionUpdate: oneOf(...[name].flat()), ...required }, optional)

const id = oneOf('a', 'b')
const text = oneOf('x', 'y', '', 'é"\n', '\ud83d', '\ude00')
const label = oneOf('one', 'two')
const meta = oneOf(
  { a: 1 },
  { a: 2 },
  { b: { x: 1 } },
  { b: { y: null } },
  { a: null },
  { a: 3, b: null },
  {},
)
const block = fc.oneof(
  { weight: 4, arbitrary: text.map((value) => textBlock(value as string)) },
  oneOf(
    { type: 'image', mimeType: 'image/png', data: 'AA==' },
    { ...textBlock('z'), annotations: { priority: 1 } },
    { ...textBlock('z'), _meta: { a: 1 } },
  ),
)
const toolContent = fc.oneof(
  { weight: 4, arbitrary: block.map((content) => ({ type: 'content', content })) },
  oneOf({ type: 'terminal', terminalId: 'a' }),
)
/** Every length of padding, and half of a UTF-8 sequence. */
const base64 = oneOf(...['a', 'bc', 'def', '\xc3', '\xa9\xff', ''].map(btoa))
const entries = list(
  object({ content: label, priority: oneOf('low'), status: oneOf('pending', 'completed') }),
)
const capabilities = oneOf({}, { cancel: {} })
const cost = oneOf({ amount: 1, currency: 'USD' }, { amount: 2, currency: 'EUR' })
const state = oneOf('running', 'idle', 'requires_action', 'unknown')
const compactionStatus = oneOf('in_progress', 'completed', 'failed')
const toolFields = {
  title: label,
  kind: oneOf('read', 'execute'),
  status: oneOf('in_progress', 'completed'),
  content: list(toolContent),
  locations: list(oneOf({ path: '/a' }, { path: '/b', line: 1 })),
  rawInput: oneOf({ a: 1 }, { b: null }),
  rawOutput: oneOf('out', 0, false),
}
const usage = { used: oneOf(1, 2), size: oneOf(10, 20) }
const MESSAGES = ['user_message', 'agent_message', 'agent_thought']

/** Half of the chunks would have metadata if it were an ordinary optional field. */
const chunk = (name: string | string[], required: Fields, optional: Fields = {}) =>
  fc.oneof(
    { weight: 3, arbitrary: kind(name, required, optional) },
    kind(name, { ...required, _meta: orNull(meta) }, optional),
  )

/** A message ID belongs to one kind of message. */
const withOwnId = (update: Message) =>
  update.messageId
    ? { ...update, messageId: `${update.sessionUpdate.replace('_chunk', '')} ${update.messageId}` }
    : update

const shared = (version: Version) => [
  chunk('compaction_summary_chunk', { compactionId: id, content: block }),
  kind(
    'plan_update',
    {
      plan: fc.oneof(
        object({ type: oneOf('items'), planId: id, entries }),
        object({ type: oneOf('markdown'), planId: id, content: label }, { path: oneOf('/plan') }),
      ),
    },
    { _meta: meta },
  ),
  kind('plan_removed', { planId: id }),
  kind('available_commands_update', {
    availableCommands: list(
      object({ ...(version === 2 && { type: oneOf('command') }), name: label, description: label }),
    ),
  }),
  kind('config_option_update', {
    configOptions: fc.array(
      object({
        type: oneOf('boolean'),
        [version === 2 ? 'configId' : 'id']: id,
        name: label,
        currentValue: fc.boolean(),
      }),
      { maxLength: 1 },
    ),
  }),
  kind('notice', { severity: oneOf('info'), title: label }),
  kind('prompt_suggestions_update', {
    suggestions: list(object({ prompt: oneOf([textBlock('a')], [textBlock('b')]) })),
  }),
  kind(
    'cursor_update',
    { cursorId: id, anchor: oneOf({ type: 'tool_call', toolCallId: 'a', position: 'after' }) },
    nullable({ capabilities: oneOf({}, { fork: {} }), _meta: meta }),
  ),
  kind(
    'session_message',
    { messageId: id },
    nullable({ senderSessionId: oneOf('s'), content: list(block), _meta: meta }),
  ),
  chunk('session_message_chunk', { messageId: id, content: block }),
  kind('_unknown', { value: label }, { messageId: id, toolCallId: id, content: block }),
]

const compactionFields = nullable({ summary: list(block), error: label, _meta: meta })

const VERSION_1 = [
  chunk(
    MESSAGES.map((name) => `${name}_chunk`),
    { content: block },
    { messageId: orNull(id) },
  ),
  chunk('agent_message_chunk', { content: block }),
  kind(
    'tool_call',
    { toolCallId: id, title: label },
    { kind: toolFields.kind, content: toolFields.content, _meta: meta },
  ),
  kind('tool_call_update', { toolCallId: id }, nullable({ ...toolFields, _meta: meta })),
  kind('plan', { entries }),
  kind('current_mode_update', { currentModeId: oneOf('ask', 'code') }),
  // Version 1 does not say what an omitted `cost` or a second `_meta` means.
  kind('usage_update', { ...usage, cost }),
  kind('session_info_update', {}, nullable({ title: label, updatedAt: oneOf('2026-01-01T00:00:00Z') })),
  kind('compaction_update', { compactionId: id, status: compactionStatus }, compactionFields),
]

const VERSION_2 = [
  chunk(
    MESSAGES.map((name) => `${name}_chunk`),
    { messageId: id, content: block },
  ),
  chunk('agent_message_chunk', { messageId: id, content: block }),
  kind(MESSAGES, { messageId: id }, nullable({ content: list(block), _meta: meta })),
  kind('tool_call_update', { toolCallId: id }, nullable({ ...toolFields, capabilities, _meta: meta })),
  chunk('tool_call_content_chunk', { toolCallId: id, content: toolContent }),
  kind(
    'terminal_update',
    { terminalId: id },
    nullable({
      command: label,
      output: object({ data: base64 }),
      exitStatus: oneOf({}, { exitCode: 1 }),
      capabilities,
      _meta: meta,
    }),
  ),
  chunk('terminal_output_chunk', { terminalId: id, data: base64 }),
  kind(
    'state_update',
    { state },
    { background: list(object({ type: oneOf('terminal'), terminalId: id })), _meta: meta },
  ),
  kind('usage_update', usage, nullable({ cost, _meta: meta })),
  kind(
    'session_info_update',
    {},
    nullable({ title: label, updatedAt: oneOf('2026-01-01T00:00:00Z'), _meta: meta }),
  ),
  kind('compaction_update', { compactionId: id }, { status: orNull(compactionStatus), ...compactionFields }),
]

/** The caller fills in the `sessionId` of a `subagent_update`. */
const subagentUpdate = kind(
  'subagent_update',
  {},
  nullable({ title: label, capabilities, state: object({ state }), _meta: meta }),
)

/**
 * Runs of updates. Most runs use two neighboring kinds, which the lists above order so that they often concern the same entity:
 * a uniform choice among twenty kinds would seldom patch anything.
 */
export function updateRuns(version: Version): fc.Arbitrary<Message[]> {
  const kinds = [...(version === 1 ? VERSION_1 : VERSION_2), ...shared(version), subagentUpdate]
  const runs = kinds.map((_, index) =>
    fc.array(fc.oneof(...kinds.slice(index, index + 2)), { minLength: 1, maxLength: 8 }),
  )
  const mixed = fc.array(fc.oneof(...kinds), { minLength: 1, maxLength: 8 })
  return fc.oneof({ weight: 8, arbitrary: mixed }, ...runs).map((updates) => updates.map(withOwnId))
}
