/* Sends a page's questions through `resumingFetch`, and keeps them apart from its joins. */

import type {
  ChatTransport,
  HttpChatTransportInitOptions,
  PrepareSendMessagesRequest,
  UIMessage,
  UIMessageChunk,
} from 'ai'
import * as ai from 'ai'
import { check, wrongType } from '../../../util/check.ts'
import type { ResumingFetchOptions } from '../../fetch/client/options.ts'
import { type ResumingFetch, resumingFetch } from '../../fetch/client/resuming-fetch.ts'
import { checkSdk } from '../check-sdk.ts'
import { isAnswered } from '../parts.ts'
import { type Chunks, Join } from './join.ts'
import { idOf, type JoinableChat, setMessages } from './page-chat.ts'

/** The options of `ResumableChatTransport`, besides those of the AI SDK's `DefaultChatTransport` and of `resumingFetch`. */
export interface ResumableChatTransportOptions<Message extends UIMessage = UIMessage> {
  /**
   * The ID of the user for whom the page was loaded, or `undefined` without a login. Tabs share cookies, so `beginTurn`
   * responds with 401 if this ID is not the session's user. With `undefined`, there is no such check.
   */
  user: string | number | undefined
  /** Fetches a chat's saved messages, for `join`. The signal aborts when they are no longer needed. */
  load: (chatId: string, signal: AbortSignal) => Promise<Message[]>
}

/** A request of the SDK whose response is being awaited or read. */
interface OpenRequest {
  readonly signal: AbortSignal | undefined
  /** It comes from `resume: true`, or from the app's own call of `resumeStream`. */
  readonly isOwnResume: boolean
}

/**
 * A transport for the AI SDK's `useChat` or `Chat`, whose responses survive disconnects, reloads and navigation. The route must
 * be wrapped in `resumable`. Create one for each chat. Its methods can be called unbound.
 *
 * Unlike in `resumingFetch`, `onAbort` defaults to `'detach'`, and `assumeResumable` to `true`.
 *
 * @throws An error with the code `invalid_argument` for an invalid option, or `sdk_outdated` before version 7 of `ai`.
 * @example
 * ```ts
 * import { ResumableChatTransport } from 'resumable-bus/ai-sdk'
 *
 * const load = async (id: string) => (await fetch(`/api/chat/${id}`)).json()
 * const transport = new ResumableChatTransport({ user: 'ada', load })
 * ```
 */
export class ResumableChatTransport<Message extends UIMessage = UIMessage> implements ChatTransport<Message> {
  /** Tells the AI SDK that a joined response arrives from its start. */
  readonly resumeStreamIsReplay = true
  readonly #http: ChatTransport<Message>
  readonly #fetch: ResumingFetch
  readonly #load: ResumableChatTransportOptions<Message>['load']
  /** The questions that this page knows to be saved. A request that repeats one must not start the chat again. */
  readonly #savedKeys = new Set<string>()
  readonly #requests = new Set<OpenRequest>()
  #failedId: string | undefined
  #hasJoinFailed = false
  #hasStopped = false
  #stopping: Promise<void> | undefined
  #chat: JoinableChat<Message> | undefined
  #join: Join<Message> | undefined
  #joined: Promise<void> = Promise.resolve()

  constructor(
    options: ResumableChatTransportOptions<Message> &
      Omit<HttpChatTransportInitOptions<Message>, 'fetch'> &
      ResumingFetchOptions,
  ) {
    checkSdk()
    const { user, load, fetch, giveUpMs, connectTimeoutMs, notFoundGraceMs, ...rest } = check(
      'options',
      options,
      'object',
    )
    const { onAbort = 'detach', assumeResumable = true, ...http } = rest
    this.#load = check('load', load, 'function')
    this.#fetch = resumingFetch({
      fetch,
      onAbort,
      assumeResumable,
      giveUpMs,
      connectTimeoutMs,
      notFoundGraceMs,
    })
    const prepareSendMessagesRequest = this.#withOwnFields(user, http.prepareSendMessagesRequest)
    this.#http = new ai.DefaultChatTransport({ ...http, fetch: this.#fetch, prepareSendMessagesRequest })
  }

  /**
   * Shows the saved messages and the running response, if any, and resolves at its end. Call it on mount, and disable Send until
   * then. A later call shows another tab's turns, except during a response or after a question that failed unsaved. A failed
   * request becomes the chat's `error`. A failed `load` is printed, and a stalled one is given 10 s.
   */
  readonly join = (chat: JoinableChat<Message>): Promise<void> => {
    this.#chat = chat
    const open = [...this.#requests].filter(({ signal }) => !signal?.aborted)
    if (open.some(({ isOwnResume }) => !isOwnResume)) return this.#joined
    if (open.length > 0) void chat.stop()
    const chatId = idOf(chat)
    const join = new Join(chat, {
      load: (signal) => this.#loadSaved(chatId, signal),
      findRun: (signal) => this.#findRun(chatId, signal),
      failedId: this.#failedId,
      isErrorOutdated: this.#hasJoinFailed || this.#join?.isAboutToClearError === true,
      hasStopped: this.#hasStopped,
    })
    this.#join?.cancel()
    this.#join = join
    // A join that another has replaced, as in React's StrictMode, ends with that one.
    this.#joined = join.catchUp().then(() => (this.#join === join ? undefined : this.#joined))
    return this.#joined
  }

  /** Stops the response, on the server too. Call it from the Stop button. Never rejects. */
  readonly stop = (): Promise<void> => {
    this.close()
    this.#hasStopped = true
    this.#stopping = Promise.all([this.#stopping, this.#fetch.stop()]).then(() => {})
    return this.#stopping
  }

  /** Stops reading, and lets the response finish on the server. Call it on unmount. The transport can join again. */
  readonly close = (): void => {
    void this.#chat?.stop()
    this.#join?.cancel()
  }

  /** Called by the AI SDK. */
  readonly sendMessages: ChatTransport<Message>['sendMessages'] = async (request) => {
    const { chatId, messages, metadata, abortSignal: signal } = request
    const run = metadata instanceof Join && metadata.takeRun()
    if (run) return (await this.#track(run, { signal, isOwnResume: false })) as Chunks
    // From here on, the page is ahead of what a load would bring.
    if (metadata !== this.#join) this.#join?.cancel()
    const sending = this.#http.sendMessages(
      metadata instanceof Join ? { ...request, metadata: undefined } : request,
    )
    const hasOvertakenApproval = messages.slice(0, -1).some(({ parts }) => parts.some(isAnswered))
    if (this.#chat && hasOvertakenApproval) setMessages(this.#chat, () => messages)
    const last = messages.at(-1)
    this.#failedId = undefined
    this.#hasStopped = false
    this.#hasJoinFailed = false
    try {
      const chunks = await this.#track(sending, { signal, isOwnResume: false })
      this.#rememberSaved(chatId, messages)
      return chunks as Chunks
    } catch (error) {
      if (!signal?.aborted) this.#failedId = last?.id
      throw error
    }
  }

  /** Called by the AI SDK. */
  readonly reconnectToStream: ChatTransport<Message>['reconnectToStream'] = async (request) => {
    const { metadata, abortSignal: signal } = request
    const run = metadata instanceof Join && metadata.takeRun()
    if (run) return this.#track(run, { signal, isOwnResume: false })
    if (this.#join?.isSearching) return null
    return this.#track(this.#http.reconnectToStream(request), { signal, isOwnResume: true })
  }

  /** `beginTurn` needs these fields, whatever body the app prepares. */
  #withOwnFields(
    user: unknown,
    prepare: PrepareSendMessagesRequest<Message> | undefined,
  ): PrepareSendMessagesRequest<Message> {
    return async (request) => {
      const { id, messages, trigger, messageId, body } = request
      // Any of them may be saved, since the page can miss that the server accepted one.
      const ids = questionIds(messages)
      const savedIds = ids.some((question) => this.#savedKeys.has(`${id} ${question}`)) ? ids : []
      const prepared = (await prepare?.(request)) ?? { body: { ...body, id, trigger, messageId, messages } }
      return { ...prepared, body: { id, trigger, messageId, user, savedIds, ...prepared.body } }
    }
  }

  async #findRun(chatId: string, abortSignal: AbortSignal): Promise<Chunks | null> {
    try {
      const chunks = await this.#http.reconnectToStream({ chatId, abortSignal })
      this.#hasJoinFailed = false
      return chunks
    } catch (error) {
      this.#hasJoinFailed ||= !abortSignal.aborted
      throw error
    }
  }

  async #loadSaved(chatId: string, signal: AbortSignal): Promise<Message[]> {
    // Otherwise the page would join the run that it has just stopped.
    await this.#stopping
    const load = this.#load
    const saved = await load(chatId, signal)
    if (!Array.isArray(saved)) throw wrongType('the result of load', 'an array', saved)
    this.#rememberSaved(chatId, saved)
    return saved
  }

  #rememberSaved(chatId: string, messages: Message[]): void {
    for (const id of questionIds(messages)) this.#savedKeys.add(`${chatId} ${id}`)
  }

  /** Keeps a request in `#requests` until its response ends. */
  async #track(response: Promise<Chunks | null>, request: OpenRequest): Promise<Chunks | null> {
    const forget = () => void this.#requests.delete(request)
    this.#requests.add(request)
    response.then((chunks) => chunks ?? forget(), forget)
    const chunks = await response.catch(throwWithStatus)
    if (!chunks) return null
    const { readable, writable } = new TransformStream<UIMessageChunk, UIMessageChunk>()
    chunks.pipeTo(writable).then(forget, forget)
    return readable
  }
}

/** The SDK's errors have only `statusCode`. With these fields, a refusal looks the same before a response and during it. */
function throwWithStatus(error: unknown): never {
  if (!ai.APICallError.isInstance(error)) throw error
  throw Object.assign(error, { code: 'http_error', status: error.statusCode })
}

const questionIds = (messages: UIMessage[]): string[] =>
  messages.filter(({ role }) => role === 'user').map(({ id }) => id)
