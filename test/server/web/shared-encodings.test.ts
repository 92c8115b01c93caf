import { expect, it, onTestFinished, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { SharedEncodings } from '../../../src/server/web/feed/shared-encodings.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { heard } from '../../support/http/client.ts'
import { makeBus, publishNotes, type SseOptions, web, webRequest } from '../../support/http/surfaces.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { openNode, publish } from '../../support/log/shared-bus.ts'
import { settle } from '../../support/until.ts'

it.each([10, 300_000])('each view gets its own ID for an event of %i bytes', async (size) => {
  const bus = makeBus()
  const snapshot = () => ({ data: null, lastEventId: 0 })
  const streams = await Promise.all(
    ['staff', 'guest', undefined].map((view) => web.open(bus, { view, snapshot })),
  )
  for (const stream of streams) await heard(stream, (t) => t.control('replay_complete').length > 0)
  const expected = streams.map(({ transcript }) => transcript.cursor?.replace(/:0$/, ':1'))
  expect(new Set(expected).size).toBe(3)
  publishNotes(bus, 1, 'x'.repeat(size))
  for (const stream of streams) await heard(stream, (t) => t.cursor?.endsWith(':1') === true)
  expect(streams.map(({ transcript }) => transcript.cursor)).toEqual(expected)
})

// Tested directly, since only a garbage collection shows what streams have released.
it.each([0, 2 ** 14])('all groups of streams share at most 32 MiB, with texts of length %i', (length) => {
  const encoding = {
    bytes: new Uint8Array(2 ** 16 - 2 * length),
    lastId: undefined,
    text: 'x'.repeat(length),
  }
  const entries = Array.from({ length: 2000 }, (_, n) => ({
    group: SharedEncodings.join(`group ${n % 2}`),
    event: {},
  }))
  onTestFinished(() => {
    for (const { group } of entries) group.leave({})
  })
  let most = 0
  for (const [n, { group, event }] of entries.entries()) {
    group.set(event, encoding)
    if (n % 100 === 0) most = Math.max(most, entries.filter(({ group, event }) => group.get(event)).length)
  }
  expect(most * 2 ** 16).toBeGreaterThan(16 * 2 ** 20)
  expect(most * 2 ** 16).toBeLessThanOrEqual(32 * 2 ** 20)
})

it('streams that differ in any option get the bytes that each would get alone', async () => {
  const snapshot = () => ({ data: 'state', lastEventId: 0 })
  const variants: SseOptions[] = [
    {},
    { cursor: 'id' },
    { cursor: false },
    { event: false },
    { data: 'payload' },
    { data: 'text' },
    { view: 'staff', snapshot },
    { view: 'staff', snapshot, cursor: false },
    { view: 'guest', snapshot, data: 'payload' },
    { format: ({ id, type }) => `id: ${id ?? 0}\ndata: ${type}\n\n`, cursor: 'id' },
  ]
  async function read(all: SseOptions[]) {
    const bus = makeBus()
    const texts = all.map((options) => sseResponse(bus, webRequest(), options).text())
    await settle()
    publishNotes(bus, 1, 'small')
    publishNotes(bus, 1, 'x'.repeat(270_000))
    bus.end()
    return (await Promise.all(texts)).map((text) => text.replace(/x{1000,}/, ({ length }) => `${length}`))
  }
  const alone = await Promise.all(variants.map((options) => read([options])))
  for (const [n, { cursor }] of variants.entries()) expect(/^id:/m.test(`${alone[n]}`)).toBe(cursor !== false)
  expect(await read(variants)).toEqual(alone.flat())
})

it('a group of streams is forgotten with its last stream', () => {
  const [group, event] = [SharedEncodings.join('group'), {}]
  SharedEncodings.join('group').leave({})
  group.set(event, { bytes: new Uint8Array(1), lastId: undefined })
  expect(SharedEncodings.join('group')).toBe(group)
  group.leave({})
  group.leave({})
  const next = SharedEncodings.join('group')
  next.leave({})
  expect([next === group, group.get(event)]).toEqual([false, undefined])
})

it('a stream leaves every group that it has joined', async () => {
  const [join, leave] = [vi.spyOn(SharedEncodings, 'join'), vi.spyOn(SharedEncodings.prototype, 'leave')]
  onTestFinished(() => void vi.restoreAllMocks())
  const snapshot = () => ({ data: null, lastEventId: 0 })
  await sseResponse(makeBus(), webRequest(), { view: 'staff', snapshot }).body?.cancel()
  // This one changes its group with the epoch.
  const server = new MemoryServer({ delay: () => Promise.resolve() })
  const { bus } = await openNode((all) => createLogBus(server.log(), all))
  const text = sseResponse(bus, webRequest()).text()
  await publish(bus, 1)
  server.stored = undefined
  await publish(bus, 1)
  await bus.close()
  // A reconnect must not be told of the same gap again.
  expect(await text).toMatch(new RegExp(`event: state_resync_required\n.*\n\nid: ${bus.epoch}:0\n`))
  expect(join).toHaveBeenCalled()
  expect(leave).toHaveBeenCalledTimes(join.mock.calls.length)
})
