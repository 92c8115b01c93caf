/* Reads the body that `useChat` sends, and decides whether it belongs to this user's chat. */

import type { UIMessage } from 'ai'
import * as ai from 'ai'
import { isShown } from '../parts.ts'

/** Nothing in it is trusted. */
export interface ChatRequest {
  readonly messages?: unknown
  /** In place of `messages`, from a page that sends only its last one. */
  readonly message?: unknown
  readonly trigger?: unknown
  /** The message that is edited, regenerated or continued. */
  readonly messageId?: unknown
  /** From the app: the messages replace the saved ones. */
  readonly overwrite?: unknown
  /** From the transport: the user for whom the page was loaded. */
  readonly user?: unknown
  /** From the transport: the IDs of the page's questions, if it knows that one of them was saved. */
  readonly savedIds?: unknown
}

/** After an account switch, an old tab sends the next user's cookie. A page that names no user, as with the SDK's own transport, passes. */
export function isOtherUser({ user: named }: ChatRequest, user: string | number | undefined): boolean {
  if (named == null) return false
  return typeof named === 'object' || user == null || `${named}` !== `${user}`
}

/** Returns no messages if any is invalid. `validation` has options for the SDK's `validateUIMessages`. */
export async function readMessages(
  { messages, message }: ChatRequest,
  validation: object,
): Promise<UIMessage[]> {
  const parsed = await ai.safeValidateUIMessages({ ...validation, messages: messages ?? [message] })
  if (!parsed.success) return []
  const sent = withDistinctQuestions(parsed.data.filter(isShown))
  try {
    // It throws for a file with a bad URL, which would break the chat once it is saved.
    await ai.convertToModelMessages(sent)
    return sent
  } catch {
    return []
  }
}

/** `sendMessage(question)` repeats the question's ID. Directly after itself, that is a retry, and otherwise a new turn with its own ID. */
export function withDistinctQuestions(messages: UIMessage[]): UIMessage[] {
  const seenIds = new Set<string>()
  const distinct: UIMessage[] = []
  let previous: UIMessage | undefined
  for (const message of messages) {
    if (message.role !== 'user' || !seenIds.has(message.id)) distinct.push(message)
    else if (!ai.isDeepEqualData(message, previous))
      distinct.push({ ...message, id: `${message.id}-${previous?.id}` })
    seenIds.add(message.id)
    if (isShown(message)) previous = message
  }
  return distinct
}

/** Whether the page shows a chat that was deleted, or one of the account that was logged in before. */
export function showsOtherChat(saved: UIMessage[], sent: UIMessage[], { savedIds }: ChatRequest): boolean {
  if (!Array.isArray(savedIds) || savedIds.length === 0) return saved.length === 0 && hasAnswer(sent)
  const knownIds = new Set([...savedIds, ...sent.map(({ id }) => id)])
  return !saved.some(({ id, role }) => role === 'user' && knownIds.has(id))
}

/** A greeting is no answer, since it follows no question. */
function hasAnswer(messages: UIMessage[]): boolean {
  return messages.some(({ role }, at) => role === 'assistant' && messages[at - 1]?.role === 'user')
}
