import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { BusRegistry } from '../../../src/index.ts'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { createEventStore } from '../../../src/integrations/mcp/index.ts'
import { complete } from '../../support/bus/frames.ts'
import { codeOf, textReader } from '../../support/fetch/answers.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { numbers, replay, storeNotes } from '../../support/mcp/mcp.ts'
import { runUntil } from '../../support/network/unreliable-network.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { nextFrames } from '../../support/sqlite/frames.ts'

describe('on a bus in a file', () => {
  test('a registry drops a room from memory, and the next get continues it', async () => {
    const file = TestFile.forTest()
    const rooms = new BusRegistry({ create: (name) => file.open({}, name), idleMs: 1 })
    file.open({}, 'keeps the file open')
    const before = rooms.get('kitchen')
    await publishNotes(before, 1, 2)
    await expect.poll(() => before.closed).toBe(true)
    const after = rooms.get('kitchen')
    expect(after.epoch).toBe(before.epoch)
    expect(await nextFrames(after.subscribe({ lastEventId: 0 }), 3)).toEqual([1, 2, complete(2, 2)])
    await rooms.close()
  })

  test('an event store replays after a restart', async () => {
    const file = TestFile.forTest()
    const store = createEventStore({ bus: file.open(), namespace: 'session' })
    const [first] = await storeNotes(store, 'a', ...numbers(0, 9))
    const next = createEventStore({ bus: file.killed().open(), namespace: 'session' })
    expect((await replay(next, first as string)).notes).toEqual(numbers(1, 9))
  })

  test('an answer is read again after a restart, and its handler does not run twice', async () => {
    const file = TestFile.forTest()
    let calls = 0
    const wrap = (from: TestFile) =>
      resumable(
        () => {
          calls++
          return new Response('the answer')
        },
        { open: (id) => from.open({}, id) },
      )
    const ask = () =>
      new Request('http://host/', { method: 'POST', headers: { 'idempotency-key': 'k' }, body: 'question' })
    expect(await (await wrap(file)(ask())).text()).toBe('the answer')
    const next = file.killed()
    expect(await (await wrap(next)(ask())).text()).toBe('the answer')
    expect(calls).toBe(1)
  })

  test('a client learns that the process of its answer was killed, though each connection lasts a second', async () => {
    const file = TestFile.forTest()
    const serve = (from: TestFile) => {
      const handler = resumable(() => new Response(new ReadableStream()), {
        open: (id) => from.open({}, id),
      })
      onTestFinished(() => handler.drain(0))
      return (headers = {}) =>
        handler(
          new Request('http://host/', { method: 'POST', headers: { 'idempotency-key': 'k', ...headers } }),
        )
    }
    await (await serve(file)()).body?.cancel()
    const resume = serve(file.killed())
    vi.useFakeTimers()
    let seconds = 0
    let refusal: Response | undefined
    try {
      while (seconds < 30) {
        const response = await resume({ range: 'bytes=0-' })
        if (response.status !== 206) {
          refusal = response
          break
        }
        const reader = response.body?.getReader()
        reader?.read().catch(() => {})
        await vi.advanceTimersByTimeAsync(1000)
        reader?.cancel().catch(() => {})
        // Longer than the pause between two signs of life.
        await vi.advanceTimersByTimeAsync(2000)
        seconds += 3
      }
    } finally {
      vi.useRealTimers()
    }
    expect(seconds).toBeLessThanOrEqual(12)
    expect([refusal?.status, await refusal?.text()]).toEqual([410, expect.stringContaining('writer_lost')])
  })

  test('an answer whose process was killed is read as far as it came, and then says why it ends', async () => {
    fakeClock()
    const file = TestFile.forTest()
    const serve = (from: TestFile) => {
      const handler = resumable(
        () => {
          const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>()
          void writable.getWriter().write(new TextEncoder().encode('the beginning'))
          return new Response(readable)
        },
        { open: (id) => from.open({}, id) },
      )
      onTestFinished(() => handler.drain(0))
      const client = resumingFetch({
        fetch: (_input, init) => Promise.resolve(handler(new Request('http://host/', init))),
      })
      return client('http://host/', {
        method: 'POST',
        headers: { 'idempotency-key': 'k' },
        body: 'question',
      })
    }
    const reader = textReader(await runUntil(serve(file)))
    expect(await runUntil(reader.next())).toBe('the beginning')
    await vi.advanceTimersByTimeAsync(250) // for its batch
    await new Promise(setImmediate)
    const next = textReader(await runUntil(serve(file.killed())))
    expect(await runUntil(next.next())).toBe('the beginning')
    expect(await runUntil(codeOf(next.next()))).toBe('writer_lost')
    await runUntil(reader.cancel())
  })
})
