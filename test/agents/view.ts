/* What a page displays for a session. It folds updates by the protocol's rules, and shares no code with the bridge. */

// biome-ignore lint/suspicious/noExplicitAny: messages of any agent, in either protocol version.
export type Message = any

export type Role = 'user' | 'agent'

export interface ChatMessage {
  readonly role: Role
  text: string
}

const textOf = (blocks: Message[] | null): string => (blocks ?? []).map(({ text }) => text ?? '').join('')

/** An omitted field stays, `null` clears it, and a value replaces it. `_meta` is patched by key. */
function patch(stored: Message, fields: Message): Message {
  const patched = { ...stored, ...fields }
  if (fields._meta) patched._meta = patch(stored?._meta, fields._meta)
  return Object.fromEntries(Object.entries(patched).filter(([, value]) => value !== null))
}

export class View {
  readonly #messages: (ChatMessage & { readonly id: string | undefined })[] = []
  /** The tool calls and terminals by ID, and the session's info and usage. */
  readonly details: Record<'toolCalls' | 'terminals' | 'info' | 'usage', Message> = {
    toolCalls: {},
    terminals: {},
    info: {},
    usage: {},
  }

  /** The messages in order, without the empty ones that some agents send. */
  get conversation(): ChatMessage[] {
    return this.#messages.filter(({ text }) => text !== '').map(({ role, text }) => ({ role, text }))
  }

  /** The status of each tool call. */
  get toolCalls(): string[] {
    return Object.values<Message>(this.details.toolCalls).map(({ status }) => status)
  }

  /** All text of one side. */
  text(role: Role): string {
    return textOf(this.#messages.filter((message) => message.role === role))
  }

  addPrompt(text: string): void {
    this.#messages.push({ role: 'user', text, id: 'local' })
  }

  apply({ sessionUpdate: kind, ...fields }: Message): void {
    const { details } = this
    const { messageId, content, toolCallId, terminalId } = fields
    const [, role, isChunk] = /^(user|agent)_message(_chunk)?$/.exec(kind) ?? []
    if (role) {
      const message = this.#message(role as Role, messageId ?? undefined)
      if (isChunk) message.text += textOf([content])
      else if (content !== undefined) message.text = textOf(content)
    } else if (kind === 'tool_call' || kind === 'tool_call_update') {
      details.toolCalls[toolCallId] = patch(details.toolCalls[toolCallId], fields)
    } else if (kind === 'terminal_update') {
      details.terminals[terminalId] = patch(details.terminals[terminalId], fields)
    } else if (kind === 'session_info_update') details.info = patch(details.info, fields)
    else if (kind === 'usage_update') details.usage = fields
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
