/* Compares a page's messages with what a join has found. */

import type { UIMessage } from 'ai'
import * as ai from 'ai'
import { contentOf, isAnswered, isOpen, isShown, type Part, stageOf } from '../parts.ts'

const lastShownOf = (messages: UIMessage[]): UIMessage | undefined => messages.filter(isShown).at(-1)

/**
 * A page sends its approvals and tool results only once it has all of them, so until then, its `last` message has the only copy.
 * An approval whose request has failed is dropped, so that the user can give it again.
 */
export function withUnsentProgress<Message extends UIMessage>(
  saved: Message[],
  last: Message | undefined,
  hasFailed: boolean,
): Message[] {
  if (!last || last.id !== lastShownOf(saved)?.id) return saved
  const unsent = last.parts.filter(ai.isToolUIPart).filter((call) => !(hasFailed && isAnswered(call)))
  function newerOf(part: Part): Part {
    const call = ai.isToolUIPart(part) && unsent.find(({ toolCallId }) => toolCallId === part.toolCallId)
    return call && stageOf(call) > stageOf(part) ? call : part
  }
  return saved.map((message) =>
    message.id === last.id ? { ...message, parts: message.parts.map(newerOf) } : message,
  )
}

/** Whether the saved chat ends at the question that the page's last response answers. */
export function lacksLastResponse(saved: UIMessage[], own: UIMessage[]): boolean {
  const [question, response] = own.slice(-2)
  const last = lastShownOf(saved)
  // An edited question keeps its ID.
  return (
    response?.role === 'assistant' &&
    question?.id === last?.id &&
    ai.isDeepEqualData(question?.parts, last?.parts)
  )
}

/** Ignores what a store does to messages. A saved chat that lacks the page's last response has not moved on. */
export function hasMovedOn(saved: UIMessage[], own: UIMessage[]): boolean {
  const [latest, last] = [lastShownOf(saved), lastShownOf(own)]
  if (!latest || !last || latest.id !== last.id) return !own.some(({ id }) => id === latest?.id)
  return !ai.isDeepEqualData(contentOf(latest).map(stageOf), contentOf(last).map(stageOf))
}

/** Whether a run continues the last message. If it names none, that is assumed after a tool's result, or while a call is open. */
export function continues(messages: UIMessage[], responseId: string | undefined): boolean {
  const last = messages.at(-1)
  if (responseId) return responseId === last?.id
  const hasOpenCall = last?.parts.some(isOpen) === true
  return hasOpenCall || ai.lastAssistantMessageIsCompleteWithToolCalls({ messages })
}
