/* Brings a page up to date: with the saved messages, and with the response that is running, if any. */

import type { UIMessage, UIMessageChunk } from 'ai'
import * as ai from 'ai'
import { printUnhandled } from '../../../util/print-unhandled.ts'
import { settlesWithin } from '../../../util/timer.ts'
import { contentOf, isShown, type Part, Stage, stageOf } from '../parts.ts'
import { type JoinableChat, setMessages } from './page-chat.ts'

/** How long a load may keep Send disabled. */
const MAX_LOAD_MS = 10_000

export type Chunks = ReadableStream<UIMessageChunk>

interface JoinSources<Message> {
  load(signal: AbortSignal): Promise<Message[]>
  /** Resolves with null if no response is running. */
  findRun(signal: AbortSignal): Promise<Chunks | null>
  /** The page's last question, if its request has failed. */
  readonly failedId: string | undefined
  /** The chat's error is that of the previous join. */
  readonly hasJoinFailed: boolean
}

/** One call of `join`. It is the metadata of the request that reads its run, which `sendAutomaticallyWhen` repeats in its own. */
export class Join<Message extends UIMessage> {
  readonly #chat: JoinableChat<Message>
  readonly #sources: JoinSources<Message>
  readonly #controller = new AbortController()
  #run: Promise<Chunks | null> | undefined
  #isSearching = true
  /** The page has newer messages than a late first load would bring. */
  #isPastFirstLoad = false
  #shown: Message[] = []
  /** A load has shown that the chat has moved on, so an error of the page is outdated. */
  #hasNews = false

  constructor(chat: JoinableChat<Message>, sources: JoinSources<Message>) {
    this.#chat = chat
    this.#sources = sources
  }

  /** It has yet to find out whether a response is running. */
  get isSearching(): boolean {
    return this.#isSearching && !this.#isCanceled
  }

  get #isCanceled(): boolean {
    return this.#controller.signal.aborted
  }

  /** From now on, it leaves the page alone. */
  cancel(): void {
    this.#controller.abort()
  }

  /** Returns the run to the first request that asks. Later ones start their own. */
  takeRun(): Promise<Chunks | null> | undefined {
    const run = this.#run
    this.#run = undefined
    return run
  }

  /** Loads first, because a router may have cached the messages, and last, because the run may just have ended. */
  async catchUp(): Promise<void> {
    const firstLoad = this.#load().then((saved) => this.#isPastFirstLoad || this.#show(saved))
    const isInTime = await settlesWithin(MAX_LOAD_MS, firstLoad)
    // Without the saved messages, it still looks for the run, which reports an expired login.
    if (!isInTime) this.#show(undefined)
    if (!this.#isCanceled) await this.#readRun()
    if (this.#isCanceled) return
    const lastLoad = this.#load().then((saved) => {
      if (!saved) return
      this.#isPastFirstLoad = true
      this.#show(saved)
    })
    if (isInTime) await settlesWithin(MAX_LOAD_MS, lastLoad)
  }

  async #load(): Promise<Message[] | undefined> {
    try {
      return await this.#sources.load(this.#controller.signal)
    } catch (error) {
      if (!this.#isCanceled) printUnhandled("the chat's load failed", error)
      return undefined
    }
  }

  /** Without `saved`, the page keeps its own messages. */
  #show(saved: Message[] | undefined): void {
    if (this.#isCanceled) return
    const { failedId } = this.#sources
    this.#shown = setMessages(this.#chat, (own) => {
      // The page has the only copy of this question, and shows why it failed.
      if (failedId && own.at(-1)?.id === failedId && !saved?.some(({ id }) => id === failedId)) this.cancel()
      if (!saved || this.#isCanceled) return own
      const latest = withUnsentProgress(saved, own)
      this.#hasNews ||= !ai.isDeepEqualData(outlineOf(latest), outlineOf(own))
      return latest
    })
  }

  /** The SDK hears only of a run or a failure. While it searched, its status would allow a question, and be reset during the answer. */
  async #readRun(): Promise<void> {
    const run = this.#sources.findRun(this.#controller.signal)
    const isIdle = await run.then(
      (chunks) => chunks === null,
      () => false,
    )
    this.#isSearching = false
    if (this.#isCanceled) return
    if (isIdle) {
      if (this.#hasNews || this.#sources.hasJoinFailed) this.#chat.clearError()
      return
    }
    this.#run = run
    this.#isPastFirstLoad = true
    // `resumeStream` would replace the message that the run continues.
    if (awaitsContinuation(this.#shown)) await this.#chat.sendMessage(undefined, { metadata: this })
    else await this.#chat.resumeStream({ metadata: this })
  }
}

/** A page sends its approvals and tool results only once it has all of them, so until then, it has the only copy. */
function withUnsentProgress<Message extends UIMessage>(saved: Message[], own: Message[]): Message[] {
  const last = own.at(-1)
  const calls = new Map(last?.parts.filter(ai.isToolUIPart).map((call) => [call.toolCallId, call]))
  function newerOf(part: Part): Part {
    const call = ai.isToolUIPart(part) && calls.get(part.toolCallId)
    return call && stageOf(call) > stageOf(part) ? call : part
  }
  const isLast = ({ id }: Message) => id === last?.id && id === saved.filter(isShown).at(-1)?.id
  return saved.map((message) =>
    isLast(message) ? { ...message, parts: message.parts.map(newerOf) } : message,
  )
}

/** Changes when the chat moves on, but not with what a store does to its messages. */
function outlineOf(messages: UIMessage[]): unknown {
  const last = messages.filter(isShown).at(-1)
  return last && [last.id, contentOf(last).map(stageOf)]
}

/** A run continues the last message if that ends with a tool's result, or has a call that is still open. */
function awaitsContinuation(messages: UIMessage[]): boolean {
  if (ai.lastAssistantMessageIsCompleteWithToolCalls({ messages })) return true
  return messages.at(-1)?.parts.some((part) => stageOf(part) !== Stage.finished) === true
}
