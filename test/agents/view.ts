/* What a page displays for a session. It folds updates by the protocol's rules, and shares no code with the bridge. */

// biome-ignore lint/suspicious/noExplicitAny: messages of any agent, in either protocol version.
export type Message = any

export type Role = 'user' | 'agent'

export interface ChatMessage {
  readonly role: Role
  text: string
}

const textOf = (blocks: Message[] | null): string => (blocks ?? []).map(({ text }) => text ?? '').join('')

export class View {
  readonly #messages: (ChatMessage & { readonly id: string | undefined })[] = []
  readonly #toolCalls = new Map<string, string>()

  /** The messages in order, without the empty ones that some agents send. */
  get conversation(): ChatMessage[] {
    return this.#messages.filter(({ text }) => text !== '').map(({ role, text }) => ({ role, text }))
  }

  /** The status of each tool call. */
  get toolCalls(): string[] {
    return [...this.#toolCalls.values()]
  }

  /** All text of one side. */
  text(role: Role): string {
    return textOf(this.#messages.filter((message) => message.role === role))
  }

  addPrompt(text: string): void {
    this.#messages.push({ role: 'user', text, id: 'local' })
  }

  apply({ sessionUpdate, messageId, content, toolCallId, status }: Message): void {
    const [, role, isChunk] = /^(user|agent)_message(_chunk)?$/.exec(sessionUpdate) ?? []
    if (role) {
      const message = this.#message(role as Role, messageId ?? undefined)
      if (isChunk) message.text += textOf([content])
      else if (content !== undefined) message.text = textOf(content)
    } else if (/^tool_call(_update)?$/.test(sessionUpdate)) {
      this.#toolCalls.set(toolCallId, status ?? this.#toolCalls.get(toolCallId) ?? 'pending')
    }
  }

  /** A chunk without an ID, which only version 1 allows, continues the last message. */
  #message(role: Role, id: string | undefined): ChatMessage {
    const candidates = id === undefined ? this.#messages.slice(-1) : this.#messages
    const known = candidates.find((message) => message.role === role && message.id === id)
    if (known) return known
    const message = { role, id, text: '' }
    this.#messages.push(message)
    return message
  }
}
