/*
 * The server owns the saved chat, because a page can be behind it. A request adds to the chat, and reserves an empty
 * message for its response. The response is saved only if that message remains, so it cannot undo a later change.
 */

import type { ModelMessage, ToolSet, UIMessage } from 'ai'
import * as ai from 'ai'
import { check } from '../../../util/check.ts'
import { printUnhandled } from '../../../util/print-unhandled.ts'
import { checkSdk } from '../check-sdk.ts'
import { isShown, settleApprovals } from '../parts.ts'
import { withOnlySavedCalls } from './approvals.ts'
import { combine } from './copies.ts'
import { merge } from './merge.ts'
import { historyOf } from './prompt.ts'
import {
  type ChatRequest,
  isOtherUser,
  readMessages,
  showsOtherChat,
  withDistinctQuestions,
} from './request.ts'

type ConversionOptions<Message extends UIMessage> = NonNullable<
  Parameters<typeof ai.convertToModelMessages<Message>>[1]
>
type ValidationOptions<Message extends UIMessage> = Parameters<typeof ai.validateUIMessages<Message>>[0]

/** The options of `beginTurn`, besides those of the AI SDK's `convertToModelMessages` and `validateUIMessages`. */
export interface BeginTurnOptions<Message extends UIMessage = UIMessage> {
  /** The ID of the session's user, or `undefined` without a login. A page of another user gets a 401. */
  user: string | number | undefined
  /**
   * Replaces this user's chat with exactly `change(saved)`, including empty messages, with no other write in between. It may
   * be async, and may call `change` again. If it does not call `change`, the request gets a 409.
   */
  update: (change: (saved: Message[]) => Message[]) => unknown
  /**
   * The model's tools. Without them, the prompt has their earlier outputs without their `toModelOutput`. They are not used for
   * validation, which a changed tool would fail in every older chat.
   */
  tools?: ToolSet | undefined
}

/** A request that `beginTurn` has saved. */
export interface Turn<Message extends UIMessage = UIMessage> {
  /** The messages for the model. */
  readonly prompt: ModelMessage[]
  /** Pass it to your outermost UI stream. */
  readonly originalMessages: Message[]
  /** Saves the response. Pass it to the same stream. If `update` fails, it prints the reason and rejects. */
  readonly onEnd: (end: { responseMessage: Message }) => Promise<void>
}

type Update = BeginTurnOptions['update']

/** The place of a response in the saved chat. */
interface Reservation {
  /** An empty message at the end of the chat. */
  readonly placeholder: UIMessage
  /** The placeholder's ID, unless the last response continues. Then the placeholder only marks its newest run. */
  readonly responseId: string
}

/**
 * Saves what a request of the AI SDK's `useChat` adds to its chat. Returns the model's prompt and the options of its UI stream,
 * or a response: 400 for invalid messages, 401 for another user's page, and 409 for a page that is too far behind.
 *
 * Rejects with what `update` throws, with `invalid_argument` without it, and with `sdk_outdated` before version 7 of `ai`.
 *
 * @param body The request's parsed JSON, with `messages` or only the last `message`.
 * @example
 * ```ts
 * import { createUIMessageStreamResponse, streamText, toUIMessageStream } from 'ai'
 * import { type BeginTurnOptions, beginTurn } from 'resumable-bus/ai-sdk'
 *
 * export async function respond(request: Request, user: string, update: BeginTurnOptions['update']) {
 *   const turn = await beginTurn(await request.json(), { user, update })
 *   if (turn instanceof Response) return turn
 *   const { prompt, originalMessages, onEnd } = turn
 *   const { stream } = streamText({ model: 'openai/gpt-5', prompt, abortSignal: request.signal })
 *   return createUIMessageStreamResponse({ stream: toUIMessageStream({ stream, originalMessages, onEnd }) })
 * }
 * ```
 */
export async function beginTurn<Message extends UIMessage = UIMessage>(
  body: unknown,
  options: BeginTurnOptions<Message> &
    Omit<ConversionOptions<Message> & ValidationOptions<Message>, 'messages' | 'tools'>,
): Promise<Turn<Message> | Response> {
  checkSdk()
  const { user, update: ownUpdate, tools = {}, ...sdkOptions } = check('options', options, 'object')
  const update = check('update', ownUpdate, 'function') as unknown as Update
  const request: ChatRequest = Object(body)
  if (isOtherUser(request, user)) return refusal(401, 'This page belongs to another user. Reload it.')
  const sent = await readMessages(request, sdkOptions)
  const last = sent.at(-1)
  if (!last || sent.find(({ id }) => id === last.id) !== last)
    return refusal(400, 'The messages are invalid, or repeat an ID.')

  const placeholder: UIMessage = { id: crypto.randomUUID(), role: 'assistant', parts: [] }
  const isContinued = last.role === 'assistant'
  const reservation = { placeholder, responseId: isContinued ? last.id : placeholder.id }
  let chat: UIMessage[] | undefined
  await update((saved) => {
    chat = withRequest(saved, sent, request, reservation)
    return chat ?? saved
  })
  if (!chat) return refusal(409, 'This chat has moved on, or is gone. Reload the page.')

  const history = historyOf(chat, sent, reservation.responseId) as Message[]
  return {
    prompt: await ai.convertToModelMessages(history, { ...sdkOptions, tools }),
    originalMessages: (isContinued ? chat.slice(0, -1) : chat) as Message[],
    onEnd: ({ responseMessage }) => saveResponse(update, responseMessage, reservation),
  }
}

const refusal = (status: number, text: string): Response => new Response(text, { status })

/** The chat to save before the model runs. Undefined if the request is refused. */
function withRequest(
  saved: UIMessage[],
  sent: UIMessage[],
  request: ChatRequest,
  { placeholder, responseId }: Reservation,
): UIMessage[] | undefined {
  const overwrites = request.overwrite === true
  if (!overwrites && showsOtherChat(saved, sent, request)) return undefined
  const merged = overwrites || saved.length === 0 ? sent : merge(withDistinctQuestions(saved), sent, request)
  const settled = merged?.map((message) => (message.id === responseId ? message : settleApprovals(message)))
  return settled && withOnlySavedCalls(settled, saved)?.concat(placeholder)
}

async function saveResponse(
  update: Update,
  response: UIMessage,
  { placeholder, responseId }: Reservation,
): Promise<void> {
  try {
    await update((saved) => {
      if (!saved.some(({ id }) => id === placeholder.id)) return saved
      return saved.flatMap((message) => {
        if (message.id === responseId) return [combine(response, message)].filter(isShown)
        return message.id === placeholder.id ? [] : [message]
      })
    })
  } catch (error) {
    // After Stop, nothing else reports it.
    printUnhandled('a response could not be saved', undefined, reasonOf(error))
    throw error
  }
}

/** An ORM's error can quote the chat, so this prefers its cause. */
function reasonOf(error: unknown): string {
  let cause = Object(error)
  for (let depth = 0; depth < 10 && cause.cause?.message; depth++) cause = cause.cause
  return `${cause.message || cause.code}`.slice(0, 200)
}
