/* Brings a page up to date: with the saved messages, and with the response that is running, if any. */

import type { UIMessage, UIMessageChunk } from 'ai'
import * as ai from 'ai'
import { printUnhandled } from '../../../util/print-unhandled.ts'
import { settlesWithin } from '../../../util/timer.ts'
import { isAnswered } from '../parts.ts'
import { type JoinableChat, setMessages } from './page-chat.ts'

/** How long a load may keep Send disabled. */
const MAX_LOAD_MS = 10_000

export type Chunks = ReadableStream<UIMessageChunk>

interface JoinSources<Message> {
  load(): Promise<Message[]>
  /** Resolves with null if no response is running. */
  findRun(signal: AbortSignal): Promise<Chunks | null>
  /** The page's last question, if its request has failed. */
  readonly failedId: string | undefined
}

/** One call of `join`. It is the metadata of the request that reads its run, which `sendAutomaticallyWhen` repeats in its own. */
export class Join<Message extends UIMessage> {
  readonly #chat: JoinableChat<Message>
  readonly #sources: JoinSources<Message>
  readonly #controller = new AbortController()
  #run: Promise<Chunks | null> | undefined
  #isSearching = true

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
    const firstLoad = this.#load()
    const isInTime = await settlesWithin(MAX_LOAD_MS, firstLoad)
    // Without the saved messages, it still looks for the run, which reports an expired login.
    const messages = this.#show(isInTime ? await firstLoad : undefined)
    if (messages) await this.#readRun(messages)
    if (this.#isCanceled) return
    const lastLoad = this.#load().then((saved) => saved && this.#show(saved))
    if (isInTime) await settlesWithin(MAX_LOAD_MS, lastLoad)
  }

  async #load(): Promise<Message[] | undefined> {
    try {
      return await this.#sources.load()
    } catch (error) {
      if (!this.#isCanceled) printUnhandled("the chat's load failed", error)
      return undefined
    }
  }

  /** Returns what the page now shows, unless the join is canceled. */
  #show(saved: Message[] | undefined): Message[] | undefined {
    if (this.#isCanceled) return undefined
    const { failedId } = this.#sources
    const shown = setMessages(this.#chat, (own) => {
      // The page has the only copy of this question, and shows why it failed.
      if (failedId && own.at(-1)?.id === failedId && !saved?.some(({ id }) => id === failedId)) this.cancel()
      return this.#isCanceled ? own : (saved ?? own)
    })
    return this.#isCanceled ? undefined : shown
  }

  /** The SDK hears only of a run or a failure. While it searched, its status would allow a question, and be reset during the answer. */
  async #readRun(messages: Message[]): Promise<void> {
    const run = this.#sources.findRun(this.#controller.signal)
    const isIdle = await run.then(
      (chunks) => chunks === null,
      () => false,
    )
    this.#isSearching = false
    if (isIdle || this.#isCanceled) return
    this.#run = run
    // `resumeStream` would replace the message that the run continues.
    if (awaitsContinuation(messages)) await this.#chat.sendMessage(undefined, { metadata: this })
    else await this.#chat.resumeStream({ metadata: this })
  }
}

/** After a tool's result or an approval, a run continues the last message. */
function awaitsContinuation(messages: UIMessage[]): boolean {
  return (
    ai.lastAssistantMessageIsCompleteWithToolCalls({ messages }) || !!messages.at(-1)?.parts.some(isAnswered)
  )
}
