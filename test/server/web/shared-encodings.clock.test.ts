import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { type SseStreamOptions, serveSse } from '../../../src/server/node/index.ts'
import { collect } from '../../support/garbage.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { settle, until } from '../../support/until.ts'

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] })
  return () => void vi.useRealTimers()
})

/** `last` is the last buffer that it was sent. */
async function connect(bus: EventBus, options: SseStreamOptions = {}) {
  const { req, res } = fakeExchange()
  const client = { text: '', keepsText: true, last: new WeakRef({}) }
  res.write = (chunk) => {
    if (client.keepsText) client.text += chunk
    client.last = new WeakRef(chunk)
    return true
  }
  void serveSse(bus, req, res, options)
  onTestFinished(() => bus.close())
  await settle()
  return client
}

async function say(bus: EventBus, data: unknown) {
  bus.publish({ type: 'said', data })
  await settle()
}

const TEXTS = { small: 'x', large: 'x'.repeat(100_000), 'non-Latin-1': `🙂${'x'.repeat(2000)}` }

describe.each(Object.entries(TEXTS))('the bytes of a %s event', (_, text) => {
  it('are shared within a view, unlike its snapshots', async () => {
    const bus = new EventBus()
    const open = (user: string, view: string) =>
      connect(bus, { view, snapshot: () => ({ data: user, lastEventId: 0 }) })
    const clients = [
      await open('user-a', 'staff'),
      await open('user-b', 'staff'),
      await open('user-c', 'guest'),
    ]
    bus.publish({ type: 'said', data: text })
    await Promise.resolve()
    const [a, b, c] = clients.map(({ last }) => last.deref())
    expect([a === b, `${a}` === `${c}`, `${a}`.includes(text)]).toEqual([true, false, true])
    expect(clients.map(({ text }) => `${text.match(/user-./g)}`)).toEqual(['user-a', 'user-b', 'user-c'])
  })

  it("are those of each stream's own format", async () => {
    const bus = new EventBus()
    const formats = ['a', 'b', 'a'].map((user) => vi.fn(({ data }) => `data: ${data} for ${user}\n\n`))
    const clients = await Promise.all(formats.map((format) => connect(bus, { format, cursor: false })))
    await say(bus, text)
    expect(clients.map(({ text }) => text.trim().at(-1))).toEqual(['a', 'b', 'a'])
    for (const format of formats) expect(format).toHaveBeenCalledOnce()
  })
})

// All texts at once, since a garbage collection is slow.
describe('the bytes of any event', () => {
  async function publishEach() {
    const rooms = Object.values(TEXTS).map(async (text) => {
      const bus = new EventBus()
      const [client] = [await connect(bus), await connect(bus)]
      const data = { text }
      client.text = ''
      const event = new WeakRef(bus.publish({ type: 'said', data }) as object)
      await settle()
      return { bus, client, data, event }
    })
    return Promise.all(rooms)
  }

  it('are released soon, and a replay has the same ones although the object has changed', async () => {
    const rooms = await publishEach()
    for (const { client, data } of rooms) {
      expect(client.text).toContain(data.text)
      data.text = 'changed'
    }
    // Also if the streams of other buses leave meanwhile.
    for (const { bus } of await publishEach()) bus.close()
    await vi.advanceTimersByTimeAsync(1000)
    await collect()
    for (const { bus, client } of rooms) {
      expect(client.last.deref()).toBeUndefined()
      expect((await connect(bus, { from: 'earliest' })).text).toContain(client.text)
    }
  })

  it.each(['trim', 'close'] as const)(
    'go with their event at %s(), even if no timer runs',
    async (remove) => {
      const rooms = await publishEach()
      for (const { bus } of rooms) bus[remove]()
      await collect()
      for (const { event, client } of rooms)
        expect([event.deref(), client.last.deref()]).toEqual([undefined, undefined])
    },
  )
})

it('bounds the shared bytes of all buses, which keep their own events even with the same epoch and IDs', async () => {
  const [quiet, busy] = [new EventBus({ epoch: 'e' }), new EventBus({ epoch: 'e', ringSize: 1 })]
  const [reader] = [await connect(quiet), await connect(quiet)]
  const flooded = [await connect(busy), await connect(busy)]
  await say(quiet, 'whisper')
  await say(busy, 'shout')
  for (const client of flooded) {
    expect(client.text.match(/whisper|shout/g)).toEqual(['shout'])
    client.keepsText = false
  }
  const data = 'x'.repeat(60_000)
  for (let sent = 0; sent < 600; sent++) await busy.publish({ type: 'said', data })
  await collect()
  expect(reader.last.deref()).toBeUndefined()
  expect((await connect(quiet, { from: 'earliest' })).text).toContain('whisper')
})

it.each(['envelope', 'payload', 'text'] as const)(
  'an event that was lost as %s is lost in a replay too',
  async (data) => {
    const bus = new EventBus({ onDiagnostic() {} })
    const live = await connect(bus, { data })
    const value: unknown[] = [1n]
    await say(bus, value)
    value[0] = 'changed'
    const replay = await connect(bus, { data, from: 'earliest' })
    for (const { text } of [live, replay]) expect(text).toContain('not_serialisable')
  },
)

it('keeps the bytes of a replay only once a second client replays', async () => {
  const bus = new EventBus()
  await say(bus, 'x'.repeat(20_000))
  // Without control frames, the last buffer is that of the event.
  const options = {
    from: 'earliest',
    cursor: false,
    format: ({ id, data }) => (id ? `data: ${data}\n\n` : undefined),
  } satisfies SseStreamOptions
  await connect(bus, { ...options, from: undefined })
  const clients = [await connect(bus, options), await connect(bus, options), await connect(bus, options)]
  await collect()
  const [first, second, third] = clients.map(({ last }) => last.deref())
  expect(first).toBeUndefined()
  expect(second).toHaveLength(20_008)
  expect(third).toBe(second)
})

it('a client shares a very large event with one that is still reading it, even in another view', async () => {
  const bus = new EventBus()
  onTestFinished(() => bus.close())
  bus.publish({ type: 'said', data: 'x'.repeat(300_000) })
  async function stuckOnEvent(view: string) {
    const { req, res } = fakeExchange()
    let held: Uint8Array | undefined
    res.write = (chunk) => {
      if (chunk.length > 100_000) held = chunk
      return !held
    }
    void serveSse(bus, req, res, { view, snapshot: () => ({ data: null, lastEventId: 0 }) })
    await until(() => held !== undefined)
    return held?.buffer
  }
  const first = await stuckOnEvent('staff')
  await vi.advanceTimersByTimeAsync(1000)
  await collect()
  expect((await stuckOnEvent('guest')) === first).toBe(true)
})

it('leaves no timer after the last stream', async () => {
  const bus = new EventBus()
  await Promise.all([connect(bus), connect(bus)])
  await say(bus, 'x')
  bus.close()
  await settle()
  expect(vi.getTimerCount()).toBe(0)
})
