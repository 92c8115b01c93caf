/*
 * The agent itself: its start, the messages to it and from it, and its end.
 *
 * States:
 *
 * - *Starting*: `connectAgent` is pending, or the agent has not answered `initialize`.
 * - *Open*: messages pass both ways. Those of the agent are read one by one, no faster than the listener wants them.
 * - *Gone*: the agent says no more. Its output has ended or failed, or it takes no input any more and has fallen silent.
 * - *Closed*, by `close`, or because it has not started: its signal is aborted, and its streams are closed.
 */

import { onAbort } from '../../util/on-abort.ts'
import { after } from '../../util/timer.ts'
import { limitDepth } from '../depth-limit.ts'
import { isMessage, isResponse, keyOf, type Message, type MessageStream } from '../messages.ts'

export interface AgentListener {
  /** The answer to `initialize`, before `start` resolves with it. */
  onInitialized(answer: Message): void
  /** If a promise is returned, the next message is read once that has settled. */
  onMessage(message: Message): Promise<void> | undefined
  /** The agent has sent something that is no JSON-RPC message, or is nested too deeply. */
  onInvalidMessage(): void
  /** Called once, if the agent had started and is not closed before. */
  onGone(): void
}

/**
 * How long an agent that takes no input any more may be silent until it counts as gone. When a process dies, what it said last
 * may arrive after its input has failed.
 */
const LAST_WORDS_MS = 500

export class AgentPeer {
  readonly #listener: AgentListener
  /** Aborts when the agent is closed. */
  readonly #life = new AbortController()
  #reader: ReadableStreamDefaultReader<unknown> | undefined
  #writer: WritableStreamDefaultWriter<unknown> | undefined
  /** Waits for the answer to `initialize`. */
  #initializing: { readonly key: string; readonly onAnswer: (answer: Message) => void } | undefined
  /** One function for each message that the agent has not read yet. It is called with whether the agent has read it. */
  readonly #deliveries = new Set<(wasRead: boolean) => void>()
  /** The read that waits for the agent's next message. */
  #pendingRead: Promise<unknown> | undefined
  #stopTimer = () => {}
  #state: 'starting' | 'open' | 'gone' | 'closed' = 'starting'

  constructor(listener: AgentListener) {
    this.#listener = listener
  }

  get state() {
    return this.#state
  }

  /**
   * Connects the agent, sends it the first message of the protocol, and resolves with its answer. Rejects with the error of
   * `connect`, or with the reason of the signal if the agent says nothing or is closed before.
   */
  start(connect: (signal: AbortSignal) => Promise<MessageStream> | MessageStream, message: Message) {
    const { signal } = this.#life
    const closed = new Promise<never>((_, reject) => onAbort(signal, () => reject(signal.reason)))
    return Promise.race([this.#start(connect, message), closed])
  }

  async #start(
    connect: (signal: AbortSignal) => Promise<MessageStream> | MessageStream,
    message: Message,
  ): Promise<Message> {
    try {
      const { readable, writable } = await connect(this.#life.signal)
      // Both throw `TypeError` if these are no streams, or if somebody else uses them.
      this.#reader = readable.getReader()
      this.#writer = writable.getWriter()
    } catch (error) {
      this.close()
      throw error
    }
    if (this.#state === 'closed') {
      this.#closeStreams()
      throw this.#life.signal.reason
    }
    const inputEnded = () => this.#awaitSilence()
    this.#writer.closed.then(inputEnded, inputEnded)
    void this.#listen(this.#reader)
    return new Promise((onAnswer) => {
      this.#initializing = { key: keyOf(message.id), onAnswer }
      this.send(message)
    })
  }

  /** Backpressure keeps the bridge from reading the agent's output. */
  get isPaused(): boolean {
    return this.#pendingRead === undefined
  }

  /** Client messages that the agent has not read yet. */
  get backlog(): number {
    return this.#deliveries.size
  }

  /** Sends a client's message, and resolves once the agent has read it. False if it never will. */
  deliver(message: Message): Promise<boolean> {
    return new Promise((resolve) => {
      const settle = (wasRead: boolean) => {
        this.#deliveries.delete(settle)
        resolve(wasRead)
      }
      this.#deliveries.add(settle)
      this.#writer?.write(message).then(
        () => settle(true),
        () => settle(false),
      )
    })
  }

  /** Sends a message without waiting for the agent to read it. */
  send(message: Message): void {
    // A failure shows in `#writer.closed`, too.
    this.#writer?.write(message).catch(() => {})
  }

  /** Closes both streams, after what was sent before. Does not wait for an agent that does not read. */
  close(): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#stopTimer()
    for (const settle of this.#deliveries) settle(false)
    this.#closeStreams()
    this.#life.abort()
  }

  #closeStreams(): void {
    this.#writer?.close().catch(() => {})
    this.#reader?.cancel().catch(() => {})
  }

  async #listen(reader: ReadableStreamDefaultReader<unknown>): Promise<void> {
    try {
      for (;;) {
        const read = reader.read()
        this.#pendingRead = read
        const { done, value } = await read
        this.#pendingRead = undefined
        if (done || this.#state === 'closed') break
        const paused = this.#receive(value)
        if (paused) await paused
      }
    } catch {
      // An output that fails has ended.
    }
    if (this.#state === 'closed') return
    if (this.#state === 'starting') {
      this.close()
      return
    }
    this.#state = 'gone'
    this.#stopTimer()
    this.#listener.onGone()
  }

  #receive(received: unknown): Promise<void> | undefined {
    const value = isMessage(received) ? limitDepth(received, (error) => this.send(error)) : undefined
    if (!value) {
      this.#listener.onInvalidMessage()
      return undefined
    }
    const initializing = this.#initializing
    if (!initializing || !isResponse(value) || initializing.key !== keyOf(value.id)) {
      return this.#listener.onMessage(value)
    }
    this.#initializing = undefined
    this.#state = 'open'
    this.#listener.onInitialized(value)
    initializing.onAnswer(value)
    return undefined
  }

  /** The agent takes no input any more. Ends its output, too, once nothing has come from there for `LAST_WORDS_MS`. */
  #awaitSilence(): void {
    if (this.#state === 'gone' || this.#state === 'closed') return
    const read = this.#pendingRead
    this.#stopTimer = after(LAST_WORDS_MS, () => {
      if (read && read === this.#pendingRead) this.#reader?.cancel().catch(() => {})
      else this.#awaitSilence()
    })
  }
}
