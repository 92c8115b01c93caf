/** The option `user`, on each kind of route. */

import { describe, expect, test } from 'vitest'
import { disconnectUser, EventBus } from '../../../src/index.ts'
import { sseTransport as nodeTransport } from '../../../src/server/node/index.ts'
import {
  channelsResponse,
  type SseStreamOptions,
  sseResponse,
  sseTransport,
} from '../../../src/server/web/index.ts'
import { passWithTurns } from '../../support/clock.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { ROUTES } from '../../support/http/routes.ts'
import { fakeClock, WebStream, webRequest } from '../../support/http/surfaces.ts'
import { newUser } from '../../support/users.ts'

const INVALID = expect.objectContaining({ code: 'invalid_argument' })

describe.each(ROUTES)('$name', ({ open }) => {
  async function stream(options: SseStreamOptions) {
    const bus = new EventBus()
    const text = await open(bus, options, {})
    await passWithTurns(0)
    return { bus, text }
  }

  /** The first of these times, in seconds, by which the stream has ended. */
  async function endedBy(seconds: number[], options: SseStreamOptions) {
    const { bus } = await stream(options)
    const start = Date.now()
    for (const second of seconds) {
      await passWithTurns(start + second * 1000 - Date.now())
      if (bus.subscriberCount === 0) return second
    }
    return 'never'
  }

  test("ends at its user's disconnect, whether the ID is a number or a string, and at no other", async () => {
    fakeClock()
    const id = Number(newUser().slice(5))
    const streams = [
      await stream({ user: id }),
      await stream({ user: `${id}0x` }),
      await stream({ user: null }),
    ]
    void disconnectUser(`${id}`)
    for (const { bus } of streams) bus.publish({ type: 'secret' })
    await passWithTurns(0)
    expect(streams.map(({ bus, text }) => [bus.subscriberCount, text().includes('secret')])).toEqual([
      [0, false],
      [1, true],
      [1, true],
    ])
  })

  test.each<[SseStreamOptions, number | string]>([
    [{}, 54],
    [{ maxDurationMs: 120_000 }, 120],
    [{ maxDurationMs: 0 }, 'never'],
    [{ user: null }, 'never'],
  ])('is checked again for any client, with %j by second %s', async (options, expected) => {
    fakeClock()
    expect(await endedBy([44.9, 54, 120], { user: newUser(), stallTimeoutMs: 0, ...options })).toBe(expected)
  })

  test.each([
    [0, 2],
    [2, 8],
    [15, 'never'],
  ])(
    'that opens %i s after a disconnect ends by second %s, since its lookup may be older',
    async (delay, expected) => {
      fakeClock()
      const user = newUser()
      void disconnectUser(user)
      await passWithTurns(delay * 1000)
      expect(await endedBy([1.4, 2, 5.9, 8, 70], { user, maxDurationMs: 0 })).toBe(expected)
    },
  )

  test('begins with a hash that no release may change, and shows no ID', async () => {
    fakeClock()
    const texts = []
    for (const options of [{ user: 'foobar' }, { user: null }, {}]) texts.push((await stream(options)).text())
    expect(texts.map((text) => /: user_hash (\w+)/.exec(text)?.[1])).toEqual(['bf9cf968', 'none', undefined])
    expect(texts[0]).not.toContain('foobar')
  })
})

test('a poll ends at the disconnect of its user', async () => {
  fakeClock()
  const [bus, user] = [new EventBus(), newUser()]
  const poll = new WebStream(
    sseResponse(bus, webRequest({ headers: { 'sse-poll': '20000', 'last-event-id': '0' } }), { user }),
  )
  await passWithTurns(0)
  expect(poll.ended).toBe(false)
  void disconnectUser(user)
  bus.publish({ type: 'secret' })
  await passWithTurns(0)
  expect([poll.ended, poll.transcript.text.includes('secret')]).toEqual([true, false])
})

describe.each([
  [
    'web',
    (user: string) => {
      const { transport, response } = sseTransport(webRequest(), { user })
      new WebStream(response)
      return transport
    },
  ],
  [
    'node',
    (user: string) => {
      const { req, res } = fakeExchange({})
      return nodeTransport(req, res, { user })
    },
  ],
])('sseTransport of %s', (_, open) => {
  test('closes at a disconnect, and otherwise within a minute', async () => {
    fakeClock()
    const user = newUser()
    const transports = [open(user), open(newUser())]
    void disconnectUser(user)
    await passWithTurns(44_000)
    expect(transports.map(({ isClosed }) => isClosed)).toEqual([true, false])
    await passWithTurns(10_000)
    expect(transports[1]?.isClosed).toBe(true)
  })
})

test("the user's limit lets a slow client take the rest of its snapshot", async () => {
  fakeClock()
  const snapshot = () => ({ data: 'x'.repeat(1_000_000) })
  const { body } = sseResponse(new EventBus(), webRequest(), { user: newUser(), snapshot, stallTimeoutMs: 0 })
  const reader = (body as ReadableStream<Uint8Array>).getReader()
  let length = 0
  while (length < 1000) length += (await reader.read()).value?.length ?? 0
  await passWithTurns(120_000)
  const rest = (async () => {
    for (let read = await reader.read(); !read.done; read = await reader.read()) length += read.value.length
  })()
  await passWithTurns(1000)
  await rest
  expect(length).toBeGreaterThan(1_000_000)
})

describe('a user that no logout could match', () => {
  test.each([undefined, '', true, { id: 7 }, Promise.resolve('ann'), Number.NaN])(
    'is refused: %o',
    (user) => {
      const options = { user: user as never }
      expect(() => sseResponse(new EventBus(), webRequest(), options)).toThrow(INVALID)
      expect(() => sseTransport(webRequest(), options)).toThrow(INVALID)
      if (user !== undefined) expect(() => disconnectUser(user as never)).toThrow(INVALID)
    },
  )

  test("is refused in a channel's source, where it would be ignored", async () => {
    fakeClock()
    const errors: unknown[] = []
    const bus = new EventBus()
    const request = webRequest({ path: '/?channels=[["a"]]' })
    const onError = (error: unknown) => void errors.push(error)
    new WebStream(await channelsResponse(() => ({ bus, user: 'ann' }) as never, request, { onError }))
    await passWithTurns(0)
    expect([errors, bus.subscriberCount]).toEqual([[INVALID], 0])
  })
})
