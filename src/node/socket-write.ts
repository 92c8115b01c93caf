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

export type UncorkSoon = (socket: Socket) => void

/** What the chunked coding adds to a chunk of up to `MAX_PARTS_BYTES`. */
const MAX_FRAMING_BYTES = 8

/** Node's own `write`. Undefined if other code has replaced it before this module was loaded, and in other runtimes. */
const nativeWrite = /* @__PURE__ */ (() => {
  const { write } = OutgoingMessage.prototype
  return `${write}`.includes('write_(this') ? write : undefined
})()

/** The bytes that wait for the socket of a response. Always 0 over HTTP/2, for a mock, and while a pipelined response has no socket. */
export function bytesForSocket(res: ServerResponse): number {
  return res.write === nativeWrite && res.socket instanceof Socket ? res.writableLength : 0
}

/**
 * Writes a chunk as `res.write` would, or returns false if that is needed: for middleware, a response that has ended or counts its
 * bytes, and a write that has to report backpressure. An earlier `res.write` must have reached the socket.
 */
export function tryWriteToSocket(res: ServerResponse, chunk: Chunk, uncorkSoon: UncorkSoon): boolean {
  const { socket, chunkedEncoding } = res
  const { length } = chunk
  if (res.write !== nativeWrite || res.writableEnded || res.strictContentLength) return false
  if (!socket?.writable || length > MAX_PARTS_BYTES) return false
  if (socket.writableLength + length + MAX_FRAMING_BYTES >= socket.writableHighWaterMark) return false
  // An empty chunk would end the body, and a corked response holds earlier chunks itself.
  if (chunkedEncoding && (length === 0 || res.writableCorked !== 0)) return false

  // What is written in one tick leaves in one system call.
  if (socket.writableCorked === 0) {
    socket.cork()
    uncorkSoon(socket)
  }
  if (chunkedEncoding) socket.write(`${length.toString(16)}\r\n${binaryStringOf(chunk)}\r\n`, 'latin1')
  else if ('parts' in chunk) socket.write(binaryStringOf(chunk), 'latin1')
  else socket.write(chunk)
  return true
}

function uncork(socket: Socket): void {
  socket.uncork()
}

/** As `res.write` does it. The write, and a `finish` that has to wait for it, keep the async context of the caller. */
export const uncorkInOwnTick: UncorkSoon = (socket) => process.nextTick(uncork, socket)

/** For the streams of a bus, whose writes share an async context anyway. */
export const uncorkInSharedTick: UncorkSoon = /* @__PURE__ */ batched(
  (callback) => process.nextTick(callback),
  uncork,
)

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
