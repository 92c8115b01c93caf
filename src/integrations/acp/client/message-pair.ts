/* The `readable` and `writable` streams that the user of an ACP client sees. */

import { wrongType } from '../../../util/check.ts'
import { onAbort } from '../../../util/on-abort.ts'
import { isMessage, type Message, type MessageStream } from '../messages.ts'

interface PairListener {
  /** The user writes a message. Rejects if it cannot be sent, which fails `writable`. */
  write(message: Message): Promise<void>
  /** The user has closed, cancelled or aborted either end. */
  close(): Promise<void>
}

export class MessagePair {
  readonly stream: MessageStream
  #incoming!: ReadableStreamDefaultController<Message>
  #hasEnded = false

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
        // `abort` below waits for the write in progress, which may never finish. The signal does not wait.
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

  /** Unread messages are buffered without a limit. */
  deliver(message: Message): void {
    if (!this.#hasEnded) this.#incoming.enqueue(message)
  }

  /** Delivered messages can still be read, except after an error. */
  end(error?: unknown): void {
    this.#hasEnded = true
    try {
      if (error === undefined) this.#incoming.close()
      else this.#incoming.error(error)
    } catch {
      // A reader that cancelled the stream has closed it.
    }
  }
}
