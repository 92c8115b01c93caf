/*
 * Adds a page's messages to the saved chat, although the page can be behind it. The page's last message says what it asks for: a
 * response continues, a question is new, or a saved question is asked again. Each rule returns the chat that the model continues, or
 * undefined if the page is too far behind.
 */

import type { UIMessage } from 'ai'
import * as ai from 'ai'
import { isAnswered, isShown } from '../parts.ts'
import { withoutApprovals } from './approvals.ts'
import { combine, startsWith } from './copies.ts'
import type { ChatRequest } from './request.ts'

interface Merge {
  readonly request: ChatRequest
  readonly saved: UIMessage[]
  readonly savedIds: ReadonlySet<unknown>
  readonly sent: UIMessage[]
  readonly last: UIMessage
  /** The saved chat, with what the page's copies of its responses have gained. */
  readonly chat: UIMessage[]
  /** The index of `last` in `chat`, or -1. */
  readonly at: number
}

export function merge(saved: UIMessage[], sent: UIMessage[], request: ChatRequest): UIMessage[] | undefined {
  const last = sent.at(-1) as UIMessage
  if (continuesEarlierResponse(saved, last, request)) return undefined
  const chat = withPageChanges(saved, sent)
  const at = chat.findIndex(({ id }) => id === last.id)
  const rule = last.role === 'assistant' ? continueResponse : at < 0 ? addQuestions : repeatQuestion
  return rule({ request, saved, savedIds: new Set(saved.map(({ id }) => id)), sent, last, chat, at })
}

/** As after an approval in an earlier response. The page would write the new text there. */
function continuesEarlierResponse(
  saved: UIMessage[],
  last: UIMessage,
  { trigger, messageId }: ChatRequest,
): boolean {
  if (trigger !== 'submit-message' || messageId === last.id) return false
  return saved.some(({ id, role }) => id === messageId && role === 'assistant')
}

/** A page may add to responses, and delete last questions that have no response, such as one that the model refused. */
function withPageChanges(saved: UIMessage[], sent: UIMessage[]): UIMessage[] {
  // Without `generateMessageId`, the SDK saves responses with blank IDs.
  const copies = new Map(sent.filter(({ id }) => id).map((copy) => [copy.id, copy]))
  const chat = saved.map((message) => {
    const copy = copies.get(message.id)
    return combine(message, copy && copy !== sent.at(-1) ? withoutApprovals(copy) : copy)
  })
  const lastKept = chat.map(({ id, role }) => role !== 'user' || copies.has(id)).lastIndexOf(true)
  return chat.slice(0, lastKept + 1)
}

/** After a tool's result or an approval. Only the chat's last response can continue. */
function continueResponse({ saved, last, chat, at }: Merge): UIMessage[] | undefined {
  const response = saved[at]
  if (!response || chat.slice(at + 1).some(isShown) || !startsWith(last, response)) return undefined
  // An approval that is already saved has started its tool.
  const isRepeated = chat[at]?.parts.some((part) => isAnswered(part) && response.parts.includes(part))
  return isRepeated ? undefined : chat.slice(0, at + 1)
}

/** Earlier turns that only the page has were dropped by another tab, so they stay out, and cannot be regenerated. */
function addQuestions({ request, savedIds, sent, chat }: Merge): UIMessage[] | undefined {
  const previous = sent.map(({ id, role }) => role === 'assistant' || savedIds.has(id)).lastIndexOf(true)
  const followsDroppedTurn = previous >= 0 && !savedIds.has(sent[previous]?.id)
  if (followsDroppedTurn && request.trigger === 'regenerate-message') return undefined
  return [...chat, ...sent.slice(previous + 1)]
}

/** Only an edit, or a regeneration that names its message, may drop later turns. */
function repeatQuestion({
  request: { trigger, messageId },
  savedIds,
  last,
  chat,
  at,
}: Merge): UIMessage[] | undefined {
  const isEdit = !ai.isDeepEqualData(chat[at]?.parts, last.parts)
  // A response that stayed empty is not saved, but the page can name it.
  const isNamed = savedIds.has(messageId) || (Boolean(messageId) && chat[at + 1]?.role === 'user')
  const mayDropTurns = isNamed && (isEdit || trigger === 'regenerate-message')
  const hasLaterTurns = chat.slice(at + 1).some(({ role }) => role === 'user')
  return hasLaterTurns && !mayDropTurns ? undefined : [...chat.slice(0, at), last]
}
