// Manual: docs/integrations/ai-sdk.md
/* The server owns the saved chat. A page may be behind it, so a request only adds to the chat, unless it edits or regenerates. */
import {
  convertToModelMessages,
  generateId,
  isDeepEqualData,
  isToolUIPart,
  safeValidateUIMessages,
  type UIMessage,
} from 'ai'

interface Storage {
  load(name: string): UIMessage[] | Promise<UIMessage[]>
  /** Replaces the whole chat, including changed and empty messages. */
  save(name: string, messages: UIMessage[]): unknown
}

/** The body that `useChat` sends. With `overwrite`, its messages replace the saved ones. */
interface ChatRequest {
  messages?: unknown
  trigger?: unknown
  messageId?: unknown
  overwrite?: unknown
}

/** Saves what a request adds. Returns the model's prompt and the options of its UI stream, or an error response. */
export async function beginTurn(name: string, request: ChatRequest, { load, save }: Storage) {
  const parsed = await safeValidateUIMessages({ messages: request.messages })
  const sent = parsed.success ? parsed.data.filter((message) => !isEmptyResponse(message)) : []
  if (sent.length === 0) return new Response('The messages are invalid.', { status: 400 })

  return withLock(name, async () => {
    const saved = await load(name)
    const messages = request.overwrite === true || saved.length === 0 ? sent : merge(saved, sent, request)
    if (!messages)
      return new Response('This chat has moved on. Reload the page, or ask again.', { status: 409 })
    const prompt = await promptOf(messages)
    // An empty message holds the place of the response while it is written.
    if (messages.at(-1)?.role !== 'assistant')
      messages.push({ id: generateId(), role: 'assistant', parts: [] })
    await save(name, messages)
    const placeId = messages.at(-1)?.id

    // A response takes only its own place, so it is not saved if an edit or regeneration has dropped that.
    const onEnd = ({ responseMessage }: { responseMessage: UIMessage }) =>
      withLock(name, async () => {
        const latest = await load(name)
        const own = isEmptyResponse(responseMessage) ? [] : [responseMessage]
        if (find(latest, placeId))
          await save(
            name,
            latest.flatMap((old) => (old.id === placeId ? own : [old])),
          )
      })
    return { prompt, originalMessages: messages, onEnd }
  })
}

/** Returns the chat that the model continues, or undefined if the page is too far behind for its request. */
function merge(saved: UIMessage[], sent: UIMessage[], { trigger, messageId }: ChatRequest) {
  const chat = saved.map((message) => {
    const copy = find(sent, message.id)
    // After a crash or a failed save, only the page has the response.
    return copy && isEmptyResponse(message) ? copy : withToolResults(message, copy)
  })
  // A page may delete questions that got no response, as after the model has refused one.
  for (const { id, role } of [...chat].reverse()) {
    if (role === 'assistant' || find(sent, id)) break
    chat.pop()
  }
  const last = sent.at(-1) as UIMessage
  const at = chat.findIndex(({ id }) => id === last.id)

  // Tool results or approvals, with which the last response continues.
  if (last.role === 'assistant') {
    const parts = chat[at]?.parts
    if (!parts || at < chat.length - 1 || last.parts.length < parts.length) return undefined
    // An approval that was saved before has already started its tool. After a Stop, the user must regenerate.
    const isRunning = parts.some(
      (part, index) => stageOf(part) === APPROVED && part === saved[at]?.parts[index],
    )
    return isRunning ? undefined : chat
  }

  const isRegeneration = trigger === 'regenerate-message'
  // `sendMessage()` names the last question too, when it retries that. Only a change tells an edit from it.
  const isEdit = messageId === last.id && !isRegeneration && !isDeepEqualData(chat[at]?.parts, last.parts)

  // New questions. Earlier messages that only the page has were dropped by another tab.
  if (at < 0) {
    const previous = sent.filter(({ id, role }) => role === 'assistant' || find(chat, id)).at(-1)
    if ((isEdit || isRegeneration) && previous && !find(chat, previous.id)) return undefined
    return [...chat, ...sent.slice(previous ? sent.indexOf(previous) + 1 : 0)]
  }

  // A saved question. Only an edit, or a regeneration that names its message, may drop later turns.
  const hasLaterTurns = chat.slice(at + 1).some(({ role }) => role === 'user')
  if (hasLaterTurns && !isEdit && !(isRegeneration && find(chat, messageId))) return undefined
  return isEdit ? [...chat.slice(0, at), last] : chat.slice(0, at + 1)
}

type Part = UIMessage['parts'][number]

const [WAITING, APPROVED, FINISHED] = [0, 1, 2]

/** A denial counts as `APPROVED` too, until the model has been told. */
function stageOf(part: Part) {
  if (!isToolUIPart(part) || part.state.startsWith('output-')) return FINISHED
  return part.state === 'approval-responded' ? APPROVED : WAITING
}

/** A tool call only moves forward, so an old tab cannot undo its result. */
function withToolResults(message: UIMessage, sent: UIMessage | undefined): UIMessage {
  const parts = message.parts.map((part) => {
    if (!isToolUIPart(part)) return part
    const newer = sent?.parts.filter(isToolUIPart).find(({ toolCallId }) => toolCallId === part.toolCallId)
    if (!newer || stageOf(newer) <= stageOf(part)) return part
    const { state, approval, output, errorText } = newer
    return { ...part, state, approval, output, errorText } as Part
  })
  return { ...message, parts }
}

/** Leaves out tool calls that a later question has overtaken, since a model refuses a call without a result. */
function promptOf(messages: UIMessage[]) {
  const finished = messages.map((message) => {
    const stage = message === messages.at(-1) ? APPROVED : FINISHED
    return { ...message, parts: message.parts.filter((part) => stageOf(part) >= stage) }
  })
  return convertToModelMessages(finished)
}

function find(messages: UIMessage[], id: unknown) {
  return messages.find((message) => message.id === id)
}

function isEmptyResponse({ role, parts }: UIMessage) {
  return (
    role === 'assistant' &&
    parts.every((part) => part.type === 'step-start' || (part.type === 'text' && !part.text))
  )
}

const locks = new Map<string, Promise<unknown>>()

/** Runs one update of a chat at a time. With several processes, take a lock in your database instead. */
function withLock<T>(name: string, update: () => Promise<T>): Promise<T> {
  const result = Promise.resolve(locks.get(name)).then(update)
  const released: Promise<unknown> = result
    .catch(() => {})
    .then(() => locks.get(name) === released && locks.delete(name))
  locks.set(name, released)
  return result
}
