/*
 * Writes small chunks of a body straight to its socket. `res.write` schedules a tick for each response, which is a tenth of a
 * delivery when one event goes to a thousand clients.
 */

import { Buffer } from 'node:buffer'
import { OutgoingMessage, type ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import process from 'node:process'
import { type Chunk, type ChunkParts, MAX_PARTS_BYTES } from '../stream/chunk.ts'
import { batched } from '../util/batched.ts'

const { write: nativeWrite } = OutgoingMessage.prototype

/**
 * Writes a chunk as `res.write` would, or returns false if that is needed: for middleware, HTTP/2, the chunked coding, a response
 * that waits for its socket or has ended, and a write that has to report backpressure. The head must have been sent.
 */
export function tryWriteToSocket(res: ServerResponse, chunk: Chunk): boolean {
  if (res.write !== nativeWrite || res.chunkedEncoding || res.writableEnded) return false
  const { socket } = res
  if (!socket?.writable || socket.writableLength + chunk.length >= socket.writableHighWaterMark) return false
  corkForThisTick(socket)
  if ('parts' in chunk) socket.write(binaryStringOf(chunk), 'latin1')
  else socket.write(chunk)
  return true
}

const uncorkAtEndOfTick = /* @__PURE__ */ batched<Socket>(
  (callback) => process.nextTick(callback),
  (socket) => socket.uncork(),
)

/** What is written in one tick leaves in one system call. */
function corkForThisTick(socket: Socket): void {
  if (socket.writableCorked > 0) return
  socket.cork()
  uncorkAtEndOfTick(socket)
}

let scratch: Buffer | undefined

/** A string dies young. A buffer for each client would count as external memory, which makes V8 collect the whole heap. */
function binaryStringOf({ parts, length }: ChunkParts): string {
  scratch ??= Buffer.allocUnsafeSlow(MAX_PARTS_BYTES)
  let at = 0
  for (const part of parts) {
    scratch.set(part, at)
    at += part.length
  }
  return scratch.toString('latin1', 0, length)
}
