/*
 * The response to one GET, as the transport of a resumable session. ACP's clients read every `data:` as a JSON-RPC message, so
 * there is nothing else in it: no envelope, no event names, and the end of a replay is a comment.
 */

import { payloadJson } from '../../core/encoding-cache.ts'
import type { BusEvent } from '../../index.ts'
import { cursorText } from '../../protocol/cursor.ts'
import type { TransportStream } from '../../stream/transport.ts'
import { cursorBlock, openTransport, responseBody, webBytes } from '../../web/internal.ts'
import { type Message, ownNotification } from '../messages.ts'

/** The message for the end of a replay. `send` writes it as a comment. */
export const REPLAY_COMPLETE = 'replay_complete'

/**
 * Messages leave in batches of at most this many characters. `send` returns a promise only when a batch is full, since a promise
 * for each message takes a tenth of its time. While that is pending, the messages after it wait in the queue of the bus.
 */
const MAX_BATCH_LENGTH = 16_384

export interface AcpTransport {
  /** `send` takes an event of the bus with its id, or a message, or `REPLAY_COMPLETE`, without one. */
  readonly transport: TransportStream
  readonly response: Response
}

/** Without `retry:`, which other ACP clients do not know, and for which ours has a delay of its own. */
export function openAcpTransport(
  request: Request,
  epoch: string,
  heartbeatMs: number,
  maxDurationMs = 0,
): AcpTransport {
  const { transport, stream, headers, write, queue } = openTransport(
    { epoch, heartbeatMs, maxDurationMs, retryMs: 0 },
    webBytes,
  )

  const blockOf = (message: unknown, id: number | undefined): string => {
    // The JSON of an event was made when it was published.
    if (id !== undefined) return `id: ${cursorText(id, epoch)}\ndata: ${payloadJson(message as BusEvent)}\n\n`
    return message === REPLAY_COMPLETE ? `: ${REPLAY_COMPLETE}\n\n` : `data: ${JSON.stringify(message)}\n\n`
  }

  const sendBlock = (block: string): void | Promise<void> => {
    const [first, second] = queue
    if (transport.isClosed || second) return write(() => block)
    if (first && first.text.length + block.length <= MAX_BATCH_LENGTH) first.text += block
    else void write(() => block)
  }

  return {
    transport: {
      send: (message, id) => sendBlock(blockOf(message, id)),
      cursor: (id) => sendBlock(cursorBlock(id, epoch)),
      close(reason) {
        if (reason !== undefined) void sendBlock(blockOf(streamError(reason), undefined))
        transport.close()
      },
      get isClosed() {
        return transport.isClosed
      },
      closed: transport.closed,
    },
    response: new Response(responseBody(stream, request), { headers }),
  }
}

/** The last message of a stream that will not go on, or not over this connection. */
export function streamError(code: string): Message {
  return ownNotification('stream_error', { error: code, code })
}
