// Generated from examples/recipes/ai-sdk/saved-chat.ts by `npm run docs`.
/* The server owns the saved chat. A page may be behind it, so a request only adds to the chat, unless it edits or regenerates. */
import { convertToModelMessages, isDeepEqualData, isToolUIPart, safeValidateUIMessages } from 'ai'

const MAX_WAIT_MS = 10_000

/**
 * Saves what a request adds. Returns the model's prompt and the options of its UI stream, or an error response.
 * That is a 503 if the chat's earlier updates take more than 10 seconds. Rejects if `load` or `save` fails.
 */
export async function beginTurn(name, request, { load, save }) {
  const parsed = await safeValidateUIMessages({ messages: request.messages })
  const sent = parsed.success
    ? withoutRepeats(parsed.data.filter((message) => !isEmptyResponse(message)))
    : []
  const last = sent.at(-1)
  if (!last || sent.find(({ id }) => id === last.id) !== last)
    return new Response('The messages are invalid, or repeat an ID.', { status: 400 })

  const begin = async () => {
    const stored = [...(await load(name))]
    // A chat that was saved as its page sent it can repeat a question too.
    const saved = request.overwrite === true ? [] : withoutRepeats(stored)
    const messages = saved.length === 0 ? sent : merge(saved, sent, request)
    if (!messages)
      return new Response('This chat has moved on. Reload the page, or ask again.', { status: 409 })
    const prompt = await promptOf(messages, sent)
    await save(name, messages)
    return {
      prompt,
      originalMessages: messages,
      onEnd: beginResponse(name, stored, messages, { load, save }),
    }
  }
  const turn = await withLock(name, begin, MAX_WAIT_MS)
  return turn ?? new Response('This chat is still being saved. Try again later.', { status: 503 })
}

/**
 * `sendMessage(question)` repeats a question and its ID. Directly after itself it is a retry, and otherwise a new turn with a longer ID.
 * Empty responses do not count, since a page and the database can have different ones.
 */
function withoutRepeats(messages) {
  const kept = []
  const seen = new Set()
  let previous
  for (const message of messages) {
    if (isDeepEqualData(message, previous)) {
      while (isEmptyResponse(kept.at(-1))) kept.pop()
      continue
    }
    const isRepeat = message.role === 'user' && seen.has(message.id)
    kept.push(isRepeat ? { ...message, id: `${message.id}-${previous?.id}` } : message)
    seen.add(message.id)
    if (!isEmptyResponse(message)) previous = message
  }
  return kept
}

/** The latest response in progress to each message. */
const running = new Map()

/** Returns the callback that saves the response to the last message, unless a later request has replaced that response. */
function beginResponse(name, before, messages, { load, save }) {
  const last = messages.at(-1)
  const key = JSON.stringify([name, last.id])
  const earlier = running.get(key)
  if (earlier) earlier.isReplaced = true
  const run = { isReplaced: false }
  running.set(key, run)

  return ({ responseMessage }) =>
    withLock(name, async () => {
      if (run.isReplaced) return
      running.delete(key)
      const latest = await load(name)
      // If `load` does not show this request's save, as on a replica, it would seem that another tab had dropped the turn.
      const chat = withResponse(isDeepEqualData(latest, before) ? messages : latest, last, responseMessage)
      if (chat) await save(name, chat)
    }).catch((error) => {
      // After Stop, nothing else reports this. The full error can contain the chat, as a query's parameters.
      let cause = error
      for (let depth = 0; depth < 10 && (cause?.cause?.message || cause?.cause?.code); depth++)
        cause = cause.cause
      const reason = String(cause?.message || cause?.code || cause)
      console.error('A response could not be saved:', reason.slice(0, 200))
      throw error
    })
}

/** Returns the chat with the response to `last`, or undefined if the response no longer belongs in it. */
function withResponse(chat, last, response) {
  const at = chat.findIndex(({ id }) => id === last.id)
  if (at < 0) return undefined
  const place = last.role === 'assistant' ? at : at + 1
  const old = chat[place]
  if (old?.role !== 'assistant') return [...chat.slice(0, place), response, ...chat.slice(place)]
  // `running` knows only this process. Another may have answered an edit of the question.
  const isOutdated = old.id !== response.id && !isDeepEqualData(chat[at]?.parts, last.parts)
  if (isOutdated || isEmptyResponse(response)) return undefined
  return chat.map((message) => (message === old ? response : message))
}

/** Returns the chat that the model continues, or undefined if the page is too far behind for its request. */
function merge(saved, sent, { trigger, messageId }) {
  const [sentAt, savedAt] = [positionsOf(sent), positionsOf(saved)]
  const chat = saved.flatMap((message, at) => {
    const position = sentAt.get(message.id) ?? -1
    const copy = sent[position]
    if (!copy) return [message]
    if (message.role === 'assistant') return [withToolResults(message, copy)]
    // Until a response ends, or after a crash or a failed save, only the page has it.
    const response = sent[position + 1]
    const isUnsaved =
      response?.role === 'assistant' && saved[at + 1]?.role !== 'assistant' && !savedAt.has(response.id)
    return isUnsaved && isDeepEqualData(copy.parts, message.parts) ? [message, response] : [message]
  })
  // A page may delete questions whose responses are empty, as after the model has refused one.
  while (isEmptyResponse(chat.at(-1)) && chat.at(-2)?.role === 'user' && !sentAt.has(chat.at(-2)?.id))
    chat.splice(-2)
  const last = sent.at(-1)
  const chatAt = positionsOf(chat)
  const at = chat.findIndex(({ id }) => id === last.id)

  // Tool results or approvals, with which the last response continues.
  if (last.role === 'assistant') {
    const parts = chat[at]?.parts
    if (!parts || at < chat.length - 1 || !hasAllParts(last.parts, parts)) return undefined
    // An approval that was saved before has started its tool. So may one whose response a regeneration has dropped.
    const savedParts = saved.find(({ id }) => id === last.id)?.parts ?? parts
    return parts.some((part) => stageOf(part) === APPROVED && savedParts.includes(part)) ? undefined : chat
  }

  const isRegeneration = trigger === 'regenerate-message'
  // `sendMessage()` names the last question too, when it retries that. Only a change tells an edit from it.
  const isEdit = messageId === last.id && !isRegeneration && !isDeepEqualData(chat[at]?.parts, last.parts)

  // New questions. Earlier messages that only the page has were dropped by another tab.
  if (at < 0) {
    const previous = sent.filter(({ id, role }) => role === 'assistant' || chatAt.has(id)).at(-1)
    if ((isEdit || isRegeneration) && previous && !chatAt.has(previous.id)) return undefined
    return [...chat, ...sent.slice(previous ? sent.indexOf(previous) + 1 : 0)]
  }

  // A saved question. Only an edit, or a regeneration that names its message, may drop later turns.
  const hasLaterTurns = chat.slice(at + 1).some(({ role }) => role === 'user')
  if (hasLaterTurns && !isEdit && !(isRegeneration && chatAt.has(messageId))) return undefined
  return [...chat.slice(0, at), last]
}

const [WAITING, APPROVED, FINISHED] = [0, 1, 2]

/** A denial counts as `APPROVED` too, until the model has been told. */
function stageOf(part) {
  if (!isToolUIPart(part) || part.state.startsWith('output-')) return FINISHED
  return part.state === 'approval-responded' ? APPROVED : WAITING
}

/** A tool call only moves forward, so an old tab cannot undo its result. */
function withToolResults(message, copy) {
  // Calls are matched in order, since some providers reuse an ID in each step.
  let rest = copy.parts
  const parts = message.parts.map((part) => {
    if (!isToolUIPart(part)) return part
    const newer = rest.find((call) => isToolUIPart(call) && call.toolCallId === part.toolCallId)
    rest = newer ? rest.slice(rest.indexOf(newer) + 1) : []
    if (!newer || stageOf(newer) <= stageOf(part)) return part
    const { state, approval, output, errorText } = newer
    return { ...part, state, approval, output, errorText }
  })
  // Only the page has its later calls. If the saved response ends with a call, that goes for text too.
  const endsWithCall = parts.slice(-1).some(isToolUIPart)
  return { ...message, parts: [...parts, ...(endsWithCall ? rest : rest.filter(isToolUIPart))] }
}

/** A page lacks parts if it is behind, and has other calls if another tab has also continued the response. */
function hasAllParts(copy, parts) {
  const calls = new Set(copy.filter(isToolUIPart).map(({ toolCallId }) => toolCallId))
  return (
    contentOf(copy).length >= contentOf(parts).length &&
    parts.filter(isToolUIPart).every(({ toolCallId }) => calls.has(toolCallId))
  )
}

function promptOf(messages, sent) {
  const sentAt = positionsOf(sent)
  const shown = messages.filter((message, at) => {
    if (message.role !== 'user') return !isEmptyResponse(message)
    // Another tab is waiting for the response to such a question, or the page has deleted it after an error.
    const next = messages[at + 1]
    return sentAt.has(message.id) || (next?.role === 'assistant' && !isEmptyResponse(next))
  })
  return convertToModelMessages(
    shown.map((message) =>
      message === messages.at(-1) ? message : { ...message, parts: message.parts.flatMap(settleCall) },
    ),
  )
}

/** A model refuses a call without a result, which remains if a later question has overtaken it. */
function settleCall(part) {
  if (!isToolUIPart(part) || stageOf(part) === FINISHED) return [part]
  if (stageOf(part) === WAITING) return []
  const unknown = { state: 'output-error', errorText: 'The call was interrupted, and may have run.' }
  return [{ ...part, ...(part.approval?.approved ? unknown : { state: 'output-denied' }) }]
}

function positionsOf(messages) {
  return new Map(messages.map(({ id }, at) => [id, at]))
}

function contentOf(parts) {
  return parts.filter((part) => part.type !== 'step-start' && !('text' in part && !part.text))
}

function isEmptyResponse(message) {
  return message?.role === 'assistant' && contentOf(message.parts).length === 0
}

const locks = new Map()

/**
 * Runs one update of a chat at a time. With several processes, take a lock in your database instead.
 * Skips the update after `maxWaitMs`. It must not pass a slow one, whose late save would erase its turn.
 */
function withLock(name, update, maxWaitMs) {
  const earlier = Promise.resolve(locks.get(name))
  const result = new Promise((resolve) => {
    const timer = maxWaitMs ? setTimeout(() => resolve(false), maxWaitMs) : undefined
    void earlier.then(() => {
      clearTimeout(timer)
      resolve(true)
    })
  }).then((isFree) => (isFree ? update() : undefined))
  const released = Promise.allSettled([earlier, result]).then(
    () => locks.get(name) === released && locks.delete(name),
  )
  locks.set(name, released)
  return result
}
