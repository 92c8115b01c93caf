import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { type SseStreamOptions, serveSse } from '../../../src/server/node/index.ts'
import { collect } from '../../support/garbage.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { settle } from '../../support/until.ts'

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] })
  return () => void vi.useRealTimers()
})

/** `last` is the last buffer that it was sent. */
async function connect(bus: EventBus, options: SseStreamOptions = {}) {
  const { req, res } = fakeExchange()
  const client = { text: '', last: new WeakRef({}) }
  res.write = (chunk) => {
    client.text += chunk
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

describe.each([
  ['small', 'x'],
  ['large', 'x'.repeat(100_000)],
  ['non-Latin-1', `🙂${'x'.repeat(2000)}`],
])('the bytes of a %s event', (_, text) => {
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

  it('are released soon, and a replay has the same ones although the object has changed', async () => {
    const bus = new EventBus()
    const [live] = [await connect(bus), await connect(bus)]
    const data = { text }
    live.text = ''
    await say(bus, data)
    data.text = 'changed'
    await vi.advanceTimersByTimeAsync(1000)
    await collect()
    expect(live.last.deref()).toBeUndefined()
    expect(live.text).toContain(text)
    expect((await connect(bus, { from: 'earliest' })).text).toContain(live.text)
  })

  it.each(['trim', 'close'] as const)(
    'go with their event at %s(), even if no timer runs',
    async (remove) => {
      const bus = new EventBus()
      const [client] = [await connect(bus), await connect(bus)]
      const event = new WeakRef(bus.publish({ type: 'said', data: text }) as object)
      await settle()
      bus[remove]()
      await collect()
      expect([event.deref(), client.last.deref()]).toEqual([undefined, undefined])
    },
  )

  it("are those of each stream's own format", async () => {
    const bus = new EventBus()
    const formats = ['a', 'b', 'a'].map((user) => vi.fn(({ data }) => `data: ${data} for ${user}\n\n`))
    const clients = await Promise.all(formats.map((format) => connect(bus, { format, cursor: false })))
    await say(bus, text)
    expect(clients.map(({ text }) => text.trim().at(-1))).toEqual(['a', 'b', 'a'])
    for (const format of formats) expect(format).toHaveBeenCalledOnce()
  })
})

it('bounds the shared bytes of all buses, which keep their own events even with the same epoch and IDs', async () => {
  const [quiet, busy] = [new EventBus({ epoch: 'e' }), new EventBus({ epoch: 'e' })]
  const [reader, flooded] = [
    await connect(quiet),
    await connect(busy),
    await connect(quiet),
    await connect(busy),
  ]
  await say(quiet, 'whisper')
  for (let sent = 0; sent < 600; sent++) await busy.publish({ type: 'said', data: 'x'.repeat(60_000) })
  await collect()
  expect(reader.last.deref()).toBeUndefined()
  expect(flooded.text.includes('whisper')).toBe(false)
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
