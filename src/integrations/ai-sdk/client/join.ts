/* Brings a page up to date: with the saved messages, and with the response that is running, if any. */

import type { UIMessage, UIMessageChunk } from 'ai'
import { printUnhandled } from '../../../util/print-unhandled.ts'
import { settlesWithin } from '../../../util/timer.ts'
import { continues, hasMovedOn, lacksLastResponse, withUnsentProgress } from './compare.ts'
import { type JoinableChat, setMessages } from './page-chat.ts'

/** How long a load may keep Send disabled. */
const MAX_LOAD_MS = 10_000

export type Chunks = ReadableStream<UIMessageChunk>

interface JoinSources<Message> {
  load(signal: AbortSignal): Promise<Message[]>
  /** Resolves with null if no response is running. */
  findRun(signal: AbortSignal): Promise<Chunks | null>
  /** The page's last message, if its request has failed. */
  readonly failedId: string | undefined
  /** The chat's error is that of the previous join, or that join has found it to be outdated. */
  readonly isErrorOutdated: boolean
  /** The page has stopped its last response, which the server saves a little later. */
  readonly hasStopped: boolean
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
  #hasNews = false
  /** Saved messages that the page does not show, because they lack the response that it has stopped. */
  #withheld: Message[] | undefined

  constructor(chat: JoinableChat<Message>, sources: JoinSources<Message>) {
    this.#chat = chat
    this.#sources = sources
  }

  /** It has yet to find out whether a response is running. */
  get isSearching(): boolean {
    return this.#isSearching && !this.#isCanceled
  }

  /** A load has shown that the chat has moved on, so an error of the page is outdated, and this join has yet to clear it. */
  get isAboutToClearError(): boolean {
    return this.isSearching && (this.#hasNews || this.#sources.isErrorOutdated)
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
  #show(saved: Message[] | undefined, keepsStopped = this.#sources.hasStopped): void {
    if (this.#isCanceled) return
    const { failedId } = this.#sources
    this.#shown = setMessages(this.#chat, (own) => {
      const last = own.at(-1)
      const hasFailed = last !== undefined && last.id === failedId
      // The page has the only copy of this question, and shows why it failed.
      if (hasFailed && last.role === 'user' && !saved?.some(({ id }) => id === failedId)) this.cancel()
      if (!saved || this.#isCanceled) return own
      this.#withheld = keepsStopped && lacksLastResponse(saved, own) ? saved : undefined
      if (this.#withheld) return own
      const latest = withUnsentProgress(saved, last, hasFailed)
      this.#hasNews ||= hasMovedOn(latest, own)
      return latest
    })
  }

  /** The SDK hears only of a run or a failure. While it searched, its status would allow a question, and be reset during the answer. */
  async #readRun(): Promise<void> {
    const search = this.#sources
      .findRun(this.#controller.signal)
      .then((chunks) => chunks && withResponseId(chunks))
    const found = await search.catch(() => undefined)
    this.#isSearching = false
    if (this.#isCanceled) return
    if (found === null) {
      if (this.#hasNews || this.#sources.isErrorOutdated) this.#chat.clearError()
      return
    }
    // The run takes the place of the stopped response.
    if (found && this.#withheld) this.#show(this.#withheld, false)
    this.#run = search.then((result) => result?.chunks ?? null)
    this.#isPastFirstLoad = true
    // `resumeStream` would replace the message that the run continues.
    if (continues(this.#shown, found?.responseId)) await this.#chat.sendMessage(undefined, { metadata: this })
    else await this.#chat.resumeStream({ metadata: this })
  }
}

/** Waits for the first chunk, which names the message that the run writes. */
async function withResponseId(run: Chunks): Promise<{ chunks: Chunks; responseId: string | undefined }> {
  const [probe, chunks] = run.tee()
  const reader = probe.getReader()
  const { value: first } = await reader.read()
  reader.cancel().catch(() => {})
  return { chunks, responseId: first?.type === 'start' ? first.messageId : undefined }
}
