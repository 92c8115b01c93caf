import { renameSync, rmSync, symlinkSync } from 'node:fs'
import { relative } from 'node:path'
import Database from 'libsql'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createSqliteBus } from '../../../src/backends/sqlite/index.ts'
import { BusRegistry } from '../../../src/index.ts'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { createEventStore } from '../../../src/integrations/mcp/index.ts'
import { publish } from '../../support/bus/bus.ts'
import { complete, DONE } from '../../support/bus/frames.ts'
import { framesOf } from '../../support/bus/reading.ts'
import { codeOf, textReader } from '../../support/fetch/answers.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { numbers, replay, storeNotes } from '../../support/mcp/mcp.ts'
import { runUntil } from '../../support/network/unreliable-network.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { SQLITE_LIBRARY, TestDatabase } from '../../support/sqlite/database.ts'

describe('buses of one key', () => {
  test('are one bus, until each is closed', async () => {
    const file = TestFile.forTest()
    const [one, other] = [file.open(), file.open()]
    const readers = [one, other].map((bus) => bus.subscribe())
    expect([one, other, one].map((bus) => bus.publish({ type: 'tick' })?.id)).toEqual([1, 2, 3])
    for (const reader of readers) expect(await framesOf(reader)).toEqual([1, 2, 3])
    one.close()
    publish(other, 1)
    expect(await framesOf(readers[1] as never)).toEqual([4])
    expect(file.open().lastEventId).toBe(4)
  })

  test('share ephemeral events', () => {
    const file = TestFile.forTest()
    const buses = [file.open(), file.open()]
    const onEphemeral = vi.fn()
    for (const bus of buses) bus.subscribe({ onEphemeral })
    const event = buses[0]?.publishEphemeral({ type: 'typing' })
    expect(onEphemeral.mock.calls).toEqual([[event], [event]])
  })

  test('end together', async () => {
    const file = TestFile.forTest()
    const [one, other] = [file.open(), file.open()]
    const reader = other.subscribe()
    one.publish({ type: 'last' })
    one.end()
    expect([one.ended, other.ended, other.publish({ type: 'late' })]).toEqual([true, true, undefined])
    expect(await framesOf(reader)).toEqual([1, DONE])
  })

  test('give every subscriber its events in order, also where a filter looks at the other bus', async () => {
    const file = TestFile.forTest()
    const [one, other] = [file.open(), file.open()]
    one.subscribe({
      filter: ({ id }) => {
        if (id < 4) other.publish({ type: 'nested' })
        return other.lastEventId < 0
      },
    })
    const readers = [one, other].map((bus) => bus.subscribe())
    for (let n = 0; n < 3; n++) one.publish({ type: 'tick' })
    await undefined
    for (const reader of readers) expect(await framesOf(reader)).toEqual([1, 2, 3, 4, 5, 6])
  })

  test('are one bus also where two copies of the package opened them', async () => {
    const file = TestFile.forTest()
    const bus = file.open()
    vi.resetModules()
    const copy = await import('../../../src/backends/sqlite/index.ts')
    const other = copy.createSqliteBus({ ...file.source, key: 'bus', durability: 'machine' })
    const reader = bus.subscribe()
    expect(other.constructor).not.toBe(bus.constructor)
    expect([other.publish({ type: 'a' })?.id, bus.publish({ type: 'b' })?.id]).toEqual([1, 2])
    expect(await framesOf(reader)).toEqual([1, 2])
    expect(other.lastEventId).toBe(2)
    other.close()
  })
})

describe('a file that this process has open', () => {
  test('is refused through another connection, also of another library and by another path', () => {
    const file = TestFile.forTest()
    const link = `${file.path}-link`
    symlinkSync(file.path, link)
    const bus = file.open()
    const other = new Database(link)
    expect(() => createSqliteBus({ database: other, key: 'bus' })).toThrow(
      expect.objectContaining({ code: 'file_in_use', message: expect.stringContaining('this process') }),
    )
    expect(bus.publish({ type: 'tick' })?.id).toBe(1)
    other.close()
  })

  test.each<[string, (path: string) => void]>([
    ['moved', (path) => renameSync(path, `${path}-moved`)],
    ['deleted', rmSync],
  ])('and that was %s has no successor before it is closed', (_how, remove) => {
    const file = TestFile.forTest()
    publish(file.open(), 1)
    remove(file.path)
    const next = new TestDatabase(file.path)
    const open = () => createSqliteBus({ ...next.source, key: 'bus' })
    expect(open).toThrow(expect.objectContaining({ code: 'file_in_use' }))
    file.close()
    const bus = open()
    expect(bus.publish({ type: 'tick' })?.id).toBe(1)
    bus.close()
    next.close()
  })

  // The bus never opens a file with libsql.
  if (SQLITE_LIBRARY !== 'libsql') {
    test('is the same file by every path', () => {
      const file = TestFile.forTest()
      const link = `${file.path}-link`
      symlinkSync(file.path, link)
      const buses = [link, file.path, relative('', file.path)].map((path) =>
        createSqliteBus({ file: path, key: 'bus' }),
      )
      expect(buses.map((bus) => bus.publish({ type: 'tick' })?.id)).toEqual([1, 2, 3])
      for (const bus of buses) bus.close()
    })
  }
})

describe('ttlMs', () => {
  test('deletes the events of a key that nobody has opened for so long, and no others', async () => {
    vi.useFakeTimers({ toFake: ['Date'] })
    try {
      const file = TestFile.forTest()
      const stays = file.open({}, 'stays')
      const open = file.open({ ttlMs: 1 }, 'open')
      const goes = file.open({ ttlMs: 1 }, 'goes')
      for (const bus of [stays, open, goes]) publish(bus, 2)
      // Neither the clock nor a jump of it counts.
      vi.setSystemTime(Date.now() + 1e12)
      goes.close()
      // A file ages with the uptime, which Bun counts in whole seconds.
      await vi.waitFor(() => {
        const again = file.open({ ttlMs: 1 }, 'goes')
        const { lastEventId, epoch } = again
        again.close()
        expect([lastEventId, epoch === goes.epoch]).toEqual([0, false])
      }, 10_000)
      // A second bus reads the file, where the first would read its ring.
      for (const again of [file.open({}, 'stays'), file.open({ ttlMs: 1 }, 'open')]) {
        expect(await framesOf(again.subscribe({ lastEventId: 0 }))).toEqual([1, 2, complete(2, 2)])
      }
    } finally {
      vi.useRealTimers()
    }
  })

  test('is over for each key in its time, though later ones were closed after it', async () => {
    const file = TestFile.forTest()
    const stays = file.open({}, 'stays')
    for (const [key, ttlMs] of [
      ['short', 20],
      ['long', 86_400_000],
    ] as const) {
      const bus = file.open({ ttlMs }, key)
      publish(bus, 2)
      bus.close()
    }
    // A new event shows that the file is there. Opening a log would delete the old ones, too.
    publish(stays, 1)
    await vi.waitFor(() => expect(file.killed().keys()).toEqual(['long', 'stays']), { timeout: 5000 })
  })
})

describe('on a bus in a file', () => {
  test('a registry drops a room from memory, and the next get continues it', async () => {
    const file = TestFile.forTest()
    const rooms = new BusRegistry({ create: (name) => file.open({}, name), idleMs: 1 })
    file.open({}, 'keeps the file open')
    const before = rooms.get('kitchen')
    publish(before, 2)
    await expect.poll(() => before.closed).toBe(true)
    const after = rooms.get('kitchen')
    expect(after.epoch).toBe(before.epoch)
    expect(await framesOf(after.subscribe({ lastEventId: 0 }))).toEqual([1, 2, complete(2, 2)])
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
