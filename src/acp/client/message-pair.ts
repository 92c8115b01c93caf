/* The two streams of messages that a client of ACP is to its user. */

import { wrongType } from '../../util/check.ts'
import { onAbort } from '../../util/on-abort.ts'
import { isMessage, type Message, type MessageStream } from '../messages.ts'

export interface PairListener {
  /** The user writes a message. Rejects where it cannot be sent, which fails the writable end. */
  write(message: Message): Promise<void>
  /** The user has closed, cancelled or aborted either end. */
  close(): Promise<void>
}

export class MessagePair {
  readonly stream: MessageStream
  #incoming!: ReadableStreamDefaultController<Message>
  #isOver = false

  constructor(listener: PairListener) {
    const close = () => listener.close()
    this.stream = {
      readable: new ReadableStream<Message>({
        start: (controller) => {
          this.#incoming = controller
        },
        cancel: close,
      }),
      writable: new WritableStream<unknown>({
        // `abort` below waits for the write under way, which may last for ever. The signal does not wait.
        start: ({ signal }) => void onAbort(signal, close),
        write: async (message) => {
          if (!isMessage(message)) throw wrongType('message', 'a JSON-RPC message', message)
          await listener.write(message)
        },
        close,
        abort: close,
      }),
    }
  }

  /** Hands a message to the reader. What is not read is kept. */
  deliver(message: Message): void {
    if (!this.#isOver) this.#incoming.enqueue(message)
  }

  /** Nothing more comes. What was delivered may still be read, but not after an error. */
  end(error?: unknown): void {
    this.#isOver = true
    try {
      if (error === undefined) this.#incoming.close()
      else this.#incoming.error(error)
    } catch {
      // A reader that cancelled the stream has closed it.
    }
  }
}
