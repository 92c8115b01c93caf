/*
 * The streams of one agent, from its start to its end.
 *
 * States:
 *
 * - *Starting*: `connectAgent` is pending, or the agent has not responded to `initialize`.
 * - *Open*: messages pass both ways. Those of the agent are read one by one, no faster than the listener wants them.
 * - *Gone*: its output has ended or failed, or it has stopped accepting input and fallen silent.
 * - *Closed*, by `close`, or because it has not started: its signal is aborted, and its streams are closed.
 */

import { onAbort } from '../../../util/on-abort.ts'
import { type ProcessOutput, STOP_PROCESS } from '../../../util/process-stop.ts'
import { after } from '../../../util/timer.ts'
import { limitDepth } from '../depth-limit.ts'
import { isMessage, isResponse, keyOf, type Message, type MessageStream } from '../messages.ts'

interface AgentListener {
  /** The response to `initialize`, before `start` resolves with it. */
  onInitialized(response: Message): void
  /** If a promise is returned, the next message is read once that has settled. */
  onMessage(message: Message): Promise<void> | undefined
  /** The agent has sent something that is not a JSON-RPC message, or is nested too deeply. */
  onInvalidMessage(): void
  /** `connect` has failed, or returned no usable streams, before the agent was closed. */
  onConnectError(error: unknown): void
  /** The agent's output has failed before it was closed. */
  onError(error: unknown): void
  /** Called once, if the agent had started and is not closed before. */
  onGone(): void
}

/**
 * How long an agent that has stopped accepting input may be silent until it counts as gone. When a process dies, its last output
 * may arrive after its input has failed.
 */
const FINAL_OUTPUT_MS = 500

/** The prefix of the IDs of the bridge's own requests. */
const OWN_ID = 'resumable-bus bridge '

export function isOwnId(id: unknown): boolean {
  return typeof id === 'string' && id.startsWith(OWN_ID)
}

export class AgentPeer {
  readonly #listener: AgentListener
  /** Aborts when the agent is closed. */
  readonly #life = new AbortController()
  #output: ProcessOutput | undefined
  #reader: ReadableStreamDefaultReader<unknown> | undefined
  #writer: WritableStreamDefaultWriter<unknown> | undefined
  /** Waits for the response to `initialize`. */
  #initializing: { readonly key: string; readonly onResponse: (response: Message) => void } | undefined
  /** One function for each message that the agent has not read yet. It is called with whether the agent has read it. */
  readonly #deliveries = new Set<(wasRead: boolean) => void>()
  /** The read that waits for the agent's next message. */
  #pendingRead: Promise<unknown> | undefined
  /** The bridge's own pending requests, by ID. */
  readonly #ownRequests = new Map<unknown, (succeeded: boolean) => void>()
  #ownRequestCount = 0
  #stopped: Promise<void> | undefined
  #stopTimer = () => {}
  #state: 'starting' | 'open' | 'gone' | 'closed' = 'starting'

  constructor(listener: AgentListener) {
    this.#listener = listener
  }

  get state() {
    return this.#state
  }

  /**
   * Connects the agent, sends it `initialize`, and resolves with its response. Rejects with the error of
   * `connect`, or with the reason of the signal if the agent exits or is closed first.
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
      // Both throw a `TypeError` if these are not streams, or are locked.
      this.#reader = readable.getReader()
      this.#output = readable
      this.#writer = writable.getWriter()
    } catch (error) {
      if (this.#state !== 'closed') this.#listener.onConnectError(error)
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
    return new Promise((onResponse) => {
      this.#initializing = { key: keyOf(message.id), onResponse }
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

  /** Sends a request of the bridge itself. Resolves with false after an error, or when the agent is closed. */
  request(method: string, params: object): Promise<boolean> {
    const id = `${OWN_ID}${++this.#ownRequestCount}`
    return new Promise((resolve) => {
      this.#ownRequests.set(id, resolve)
      this.send({ jsonrpc: '2.0', id, method, params })
    })
  }

  /** Defined after `close`. Resolves when the output is canceled, and a process of `spawnAgent` has exited. */
  get stopped(): Promise<void> | undefined {
    return this.#stopped
  }

  /** Closes both streams, after what was sent before. Does not wait for an agent that does not read. */
  close(): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#stopTimer()
    for (const settle of [...this.#deliveries, ...this.#ownRequests.values()]) settle(false)
    this.#closeStreams()
    this.#life.abort()
  }

  #closeStreams(): void {
    this.#writer?.close().catch(() => {})
    this.#stopped = this.#reader
      ?.cancel()
      .catch(() => {})
      .then(this.#output?.[STOP_PROCESS])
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
    } catch (error) {
      if (this.#state !== 'closed') this.#listener.onError(error)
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
    if (isResponse(value)) {
      this.#ownRequests.get(value.id)?.('result' in value)
      this.#ownRequests.delete(value.id)
    }
    const initializing = this.#initializing
    if (!initializing || !isResponse(value) || initializing.key !== keyOf(value.id)) {
      return this.#listener.onMessage(value)
    }
    this.#initializing = undefined
    this.#state = 'open'
    this.#listener.onInitialized(value)
    initializing.onResponse(value)
    return undefined
  }

  /** The agent has stopped accepting input. Ends its output, too, after `FINAL_OUTPUT_MS` of silence. */
  #awaitSilence(): void {
    if (this.#state === 'gone' || this.#state === 'closed') return
    const read = this.#pendingRead
    this.#stopTimer = after(FINAL_OUTPUT_MS, () => {
      if (read && read === this.#pendingRead) this.#reader?.cancel().catch(() => {})
      else this.#awaitSilence()
    })
  }
}
