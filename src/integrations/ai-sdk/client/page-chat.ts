/* The page's chat, in the three shapes that the AI SDK gives it. */

import type { ChatRequestOptions, UIMessage } from 'ai'
import { isShown, settleApprovals } from '../parts.ts'

/** What React's or Vue's `useChat` returns, or a `Chat`. It is matched by shape, since each framework's package has its own `ai`. */
export interface JoinableChat<Message extends UIMessage = UIMessage> {
  /** In Vue, a ref. */
  readonly id: string | { readonly value: string }
  /** In Vue, a ref. */
  messages: Message[] | { value: Message[] }
  /** Only React has it. */
  setMessages?(change: (messages: Message[]) => Message[]): void
  /** Reads a run that continues the last message. */
  sendMessage(message: undefined, options: Pick<ChatRequestOptions, 'metadata'>): Promise<void>
  /** Reads any other run. */
  resumeStream(options: Pick<ChatRequestOptions, 'metadata'>): Promise<void>
  /** Removes an error that a join has overtaken. */
  clearError(): void
  /** Stops reading. */
  stop(): Promise<void>
}

export const idOf = ({ id }: Pick<JoinableChat, 'id'>): string => (typeof id === 'string' ? id : id.value)

/** Shows the messages that `choose` returns for the page's own, and returns them. */
export function setMessages<Message extends UIMessage>(
  chat: JoinableChat<Message>,
  choose: (own: Message[]) => Message[],
): Message[] {
  let shown: Message[] = []
  function change(own: Message[]): Message[] {
    shown = choose(own)
      .filter(isShown)
      .map((message, at, all) => (at < all.length - 1 ? settleApprovals(message) : message))
    return shown
  }
  // React's `messages` are those of one render, but its `setMessages` calls back at once.
  if (chat.setMessages) chat.setMessages(change)
  else if (Array.isArray(chat.messages)) chat.messages = change(chat.messages)
  else chat.messages.value = change(chat.messages.value)
  return shown
}
