import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { connectSse } from '../../../src/client/index.ts'
import { createAcpHttpStream } from '../../../src/integrations/acp/index.ts'
import { resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { eventText } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'
import { ENDPOINT, follow, Script, scripted, settle, useClockWithoutJitter } from '../scripted.ts'

useClockWithoutJitter()

const utf8 = (text: string) => new TextEncoder().encode(text)
const headers = new Headers({ 'content-type': 'text/event-stream' })
const respondWith = (response: object) => async () => ({ status: 200, headers, ...response }) as Response

describe('reading ahead', () => {
  /** An unread stream on a body whose chunks of one block each arrive only when the test says so. */
  async function unread() {
    const reads: ((result: { value: Uint8Array }) => void)[] = []
    const reader = { read: () => new Promise((resolve) => reads.push(resolve)), cancel: async () => {} }
    const stream = connectSse(ENDPOINT, { fetch: respondWith({ body: { getReader: () => reader } }) })
    onTestFinished(stream.close)
    await settle()
    /** Answers reads until the client stops asking, and returns how many there were. */
    async function supply(size: number, most = 2000): Promise<number> {
      const value = utf8(`${'data: '.padEnd(size - 2, 'x')}\n\n`)
      let count = 0
      for (; reads.length > 0 && count < most; count++) {
        expect(reads).toHaveLength(1)
        reads.shift()?.({ value })
        await undefined
      }
      return count
    }
    return { stream, supply }
  }

  test.each([
    [65_535, 2],
    [65_536, 1],
    [8, 1024],
  ])('stops at 64 KiB, where a chunk counts as at least 64 bytes: %i bytes', async (size, count) => {
    expect(await (await unread()).supply(size)).toBe(count)
  })

  test('goes on by as much as the reader takes', async () => {
    const { stream, supply } = await unread()
    await supply(16_384)
    await stream.next()
    expect(await supply(16_384)).toBe(1)
  })

  test('does not count a chunk that the reader was waiting for', async () => {
    const { stream, supply } = await unread()
    void stream.next()
    await settle()
    await supply(1000, 1)
    expect(await supply(65_535)).toBe(2)
  })

  test('asks for nothing more after the end of the body', async () => {
    const read = vi.fn(async () => ({ done: true }))
    const body = { getReader: () => ({ read, cancel: async () => {} }) }
    const { retries } = follow(ENDPOINT, { fetch: respondWith({ body }) })
    await settle()
    expect([read.mock.calls.length, retries]).toMatchObject([1, [{ error: undefined }]])
  })
})

describe('a response', () => {
  test('of a fetch that does not stream is read whole, once', async () => {
    const arrayBuffer = vi.fn(async () => utf8(eventText(1)).buffer)
    const { reader, retries } = follow(ENDPOINT, { fetch: respondWith({ arrayBuffer }) })
    await settle()
    expect([reader.shown, arrayBuffer.mock.calls.length]).toEqual([[1], 1])
    expect(retries).toEqual([{ attempt: 1, delayMs: 0, error: undefined }])
  })

  test('with a null body has ended', async () => {
    const { retries } = follow(ENDPOINT, { fetch: respondWith({ body: null }) })
    await settle()
    expect(retries).toEqual([{ attempt: 1, delayMs: 3000, error: undefined }])
  })

  test('whose body is no web stream still reports its status', async () => {
    const { reader } = follow(ENDPOINT, { fetch: respondWith({ status: 403, body: {} }) })
    await settle()
    expect(reader.outcome).toMatchObject({ status: 403, body: '' })
  })

  test('that fails reports its own error', async () => {
    const { server, retries } = scripted()
    const error = new TypeError('reset')
    await server.send(eventText(1))
    server.last.fail(error)
    await settle()
    expect(retries[0]?.error).toBe(error)
  })

  test('that fails because it was aborted reports the timeout', async () => {
    const { server, retries } = scripted({ idleTimeoutMs: 100 })
    await server.send()
    server.last.init.signal?.addEventListener('abort', () => server.last.fail())
    await pass(100)
    expect(retries).toMatchObject([{ error: { code: 'connection_timeout' } }])
  })
})

describe('the body of an error', () => {
  test('keeps a character that is split between chunks', async () => {
    const { server, reader } = scripted()
    const bytes = utf8('né')
    server.last.answer(undefined, { status: 403 }).send(bytes.slice(0, 2)).send(bytes.slice(2)).end()
    await settle()
    expect([reader.outcome, vi.getTimerCount()]).toMatchObject([{ body: 'né' }, 0])
  })

  test('is not waited for after 65,536 characters', async () => {
    const { server, reader } = scripted()
    server.last.answer('x'.repeat(65_536), { status: 403 })
    await settle()
    expect(reader.outcome).toMatchObject({ status: 403 })
  })
})

describe('with signals that have no reason, as in React Native', () => {
  class BareAbortController {
    readonly signal = Object.assign(new EventTarget(), { aborted: false })
    abort(): void {
      if (this.signal.aborted) return
      this.signal.aborted = true
      this.signal.dispatchEvent(new Event('abort'))
    }
  }

  test.each([false, true])('a timeout is still reported as one (after the headers: %s)', async (isOpen) => {
    vi.stubGlobal('AbortController', BareAbortController)
    const { server, retries } = scripted()
    if (isOpen) await server.send()
    await server.untilAborted()
    expect(retries).toMatchObject([{ error: { code: 'connection_timeout' } }])
  })

  test('an abort is an AbortError', async () => {
    const abort = new BareAbortController()
    abort.abort()
    const send = resumingFetch({ fetch: new Script().fetch as typeof fetch })
    await expect(send(ENDPOINT, { signal: abort.signal as AbortSignal })).rejects.toMatchObject({
      name: 'AbortError',
      code: 'aborted',
    })
  })
})

describe('resumingFetch', () => {
  test('rejects with the reason of its signal', async () => {
    const send = resumingFetch({ fetch: new Script().fetch as typeof fetch })
    await expect(send(ENDPOINT, { signal: AbortSignal.abort('why') })).rejects.toBe('why')
  })

  test('leaves the body of an ordinary response to fetch, and passes an abort on', async () => {
    const server = new Script()
    const abort = new AbortController()
    const pending = resumingFetch({ fetch: server.fetch as typeof fetch })(ENDPOINT, { signal: abort.signal })
    await server.send('text')
    const response = await pending
    abort.abort('why')
    expect([server.last.init.signal?.reason, server.last.cancelled, response.bodyUsed]).toEqual([
      'why',
      false,
      false,
    ])
  })
})

describe('createAcpHttpStream', () => {
  const answer = { jsonrpc: '2.0', id: 1, result: { protocolVersion: 1, name: 'né' } }

  /** Initializes with a response that is cut within a character. */
  async function initialized() {
    const server = new Script()
    const { readable, writable } = createAcpHttpStream(ENDPOINT, { fetch: server.fetch as typeof fetch })
    const reader = readable.getReader()
    onTestFinished(() => void reader.cancel().catch(() => {}))
    void writable.getWriter().write({ jsonrpc: '2.0', id: 1, method: 'initialize', params: {} })
    await pass(0)
    const bytes = utf8(JSON.stringify(answer))
    const response = server.last.answer(undefined, { headers: { 'acp-connection-id': 'c' } })
    response.send(bytes.slice(0, -4)).send(bytes.slice(-4)).end()
    return { server, message: (await reader.read()).value }
  }

  test('reads a response that arrives in several chunks', async () => {
    expect((await initialized()).message).toEqual(answer)
  })

  test('does not retry a 404, which means that the connection is gone', async () => {
    const { server } = await initialized()
    await server.finish(': heartbeat 8000\n\n')
    await server.untilNext()
    await server.refuse(404)
    const count = server.requests.length
    await pass(9000)
    const retries = server.requests.slice(count).filter(({ method }) => method === 'GET')
    expect([count > 2, retries]).toEqual([true, []])
  })
})
