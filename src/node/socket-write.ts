/*
 * Writes small chunks of a body straight to its socket. `res.write` schedules a tick for each response, which is a tenth of a
 * delivery when one event goes to a thousand clients. With the chunked coding, it also makes four writes of each chunk.
 */

import { Buffer } from 'node:buffer'
import { OutgoingMessage, type ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import process from 'node:process'
import { type Chunk, MAX_PARTS_BYTES } from '../stream/chunk.ts'
import { batched } from '../util/batched.ts'

/** What the chunked coding adds to a chunk of up to `MAX_PARTS_BYTES`. */
const MAX_FRAMING_BYTES = 8

/** Node's own `write`. Undefined if other code has replaced it before this module was loaded, and in other runtimes. */
const nativeWrite = /* @__PURE__ */ (() => {
  const { write } = OutgoingMessage.prototype
  return `${write}`.includes('write_(this') ? write : undefined
})()

/** The bytes that wait in the socket of a response. Always 0 over HTTP/2, for a mock, and while a pipelined response has no socket. */
export function bytesInSocket(res: ServerResponse): number {
  return res.write === nativeWrite && res.socket instanceof Socket ? res.socket.writableLength : 0
}

/**
 * Writes a chunk as `res.write` would, or returns false if that is needed: for middleware, a response that has ended or counts its
 * bytes, and a write that has to report backpressure. An earlier `res.write` must have reached the socket.
 */
export function tryWriteToSocket(res: ServerResponse, chunk: Chunk): boolean {
  const { socket, chunkedEncoding } = res
  const { length } = chunk
  if (res.write !== nativeWrite || res.writableEnded || res.strictContentLength) return false
  if (!socket?.writable || length > MAX_PARTS_BYTES) return false
  if (socket.writableLength + length + MAX_FRAMING_BYTES >= socket.writableHighWaterMark) return false
  // An empty chunk would end the body, and a corked response holds earlier chunks itself.
  if (chunkedEncoding && (length === 0 || res.writableCorked > 0)) return false

  corkForThisTick(socket)
  if (chunkedEncoding) socket.write(`${length.toString(16)}\r\n${binaryStringOf(chunk)}\r\n`, 'latin1')
  else if ('parts' in chunk) socket.write(binaryStringOf(chunk), 'latin1')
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
function binaryStringOf(chunk: Chunk): string {
  scratch ??= Buffer.allocUnsafeSlow(MAX_PARTS_BYTES)
  let length = 0
  for (const part of 'parts' in chunk ? chunk.parts : [chunk]) {
    scratch.set(part, length)
    length += part.length
  }
  return scratch.toString('latin1', 0, length)
}
