import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { connectBus, connectSse, type SseOptions } from '../../../src/client/index.ts'
import { reading } from '../../support/client/reader.ts'
import { fakeServer } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'

beforeEach(() => {
  vi.useFakeTimers()
})

afterEach(() => {
  vi.useRealTimers()
})

const NEVER = 2 ** 33

describe('a silence', () => {
  test('before the head is cut after connectTimeoutMs, also where fetch never settles', async () => {
    const { server, untilNext, retries, stream } = reading({ connectTimeoutMs: 400 })
    const first = await server.latest()
    await pass(399)
    expect(first.aborted).toBe(false)
    await pass(1)
    expect(first.aborted).toBe(true)
    expect(retries).toMatchObject([
      { attempt: 1, error: { message: expect.stringContaining('connectTimeoutMs') } },
    ])
    await untilNext()
    // Its answer comes when nobody waits for it any more.
    first.answer('data: late\n\n')
    await server.latest()
    expect(first.cancelled).toBe(true)
    stream.close()
  })

  test.each([0, Infinity])(
    'before the head is endured with connectTimeoutMs %d',
    async (connectTimeoutMs) => {
      const { server, stream } = reading({ connectTimeoutMs })
      await server.latest()
      await pass(2 ** 33)
      expect(server.exchanges.length).toBe(1)
      stream.close()
    },
  )

  test('of a connection is cut after idleTimeoutMs, and the cursor is sent', async () => {
    const { server, untilNext, retries, stream } = reading({ idleTimeoutMs: 1000 })
    const first = (await server.latest()).answer('id: 1\ndata: a\n\n')
    await pass(1000)
    expect(first.cancelled || first.aborted).toBe(true)
    expect(retries).toMatchObject([{ error: { message: expect.stringContaining('idleTimeoutMs') } }])
    expect((await untilNext()).exchange.lastEventId).toBe('1')
    stream.close()
  })

  test('is followed by a request within 200 ms, so that a probe after it still comes within a second', async () => {
    const random = vi.spyOn(Math, 'random').mockReturnValue(0.999)
    onTestFinished(() => random.mockRestore())
    const { server, retries, stream } = reading({ idleTimeoutMs: 1000 })
    const first = await server.latest()
    first.answer('id: 1\ndata: a\n\n')
    await pass(1000)
    expect(retries).toMatchObject([{ delayMs: 200 }])
    stream.close()
  })

  test('is broken by any bytes, a comment or half a line', async () => {
    const { server, stream } = reading({ idleTimeoutMs: 1000 })
    const first = (await server.latest()).answer()
    for (const bytes of [':\n\n', ':', ' x', '\n', 'da']) {
      await pass(999)
      first.send(bytes)
      await server.latest()
    }
    await pass(999)
    expect([server.exchanges.length, stream.readyState]).toEqual([1, 1])
    stream.close()
  })

  test('does not count while nobody reads', async () => {
    const server = fakeServer()
    const stream = connectSse('http://test/', { fetch: server.fetch, idleTimeoutMs: 1000 })
    const first = (await server.latest()).answer('data: a\n\n')
    await stream.next()
    await pass(100_000)
    expect([vi.getTimerCount(), first.aborted, server.exchanges.length]).toEqual([0, false, 1])
    stream.close()
  })
})

/** Sends one comment after the other, with so many milliseconds between them, and then nothing. */
async function hearing(
  comments: readonly (readonly [ms: number, text: string])[],
  options: SseOptions = {},
  connect: typeof connectSse | typeof connectBus = connectSse,
) {
  const { server, stream, retries } = reading(options, connect)
  const exchange = (await server.latest()).answer('retry: 3000\n\nid: 7\n\n')
  for (const [ms, text] of comments) {
    await pass(ms)
    exchange.send(`${text}\n\n`)
    await server.latest()
  }
  return {
    /** Whether the connection is given up within so many further milliseconds. */
    async isGivenUpWithin(ms: number): Promise<boolean> {
      await pass(ms)
      const isGivenUp = retries.length > 0
      expect(exchange.aborted).toBe(isGivenUp)
      return isGivenUp
    },
    async close() {
      stream.close()
      await server.latest()
      expect(vi.getTimerCount()).toBe(0)
    },
  }
}

describe.each([
  ['connectSse', connectSse],
  ['connectBus', connectBus],
] as const)('%s gives up a connection whose heartbeats have stopped', (_, connect) => {
  test.each([8000, 15_000, 60_000])(
    'after two and before three of %d ms, as the server states',
    async (ms) => {
      const silence = await hearing([[0, `: heartbeat ${ms}`]], {}, connect)
      expect(await silence.isGivenUpWithin(2 * ms)).toBe(false)
      expect(await silence.isGivenUpWithin(ms)).toBe(true)
      await silence.close()
    },
  )

  test.each([
    ['a comment', ':'],
    ['a comment with text', ': keep-alive'],
    ['an event', 'event: ping\ndata: {}'],
  ])('after two and before three, as it has measured them: %s', async (_, text) => {
    const silence = await hearing(
      [
        [15_000, text],
        [15_000, text],
        [15_000, text],
      ],
      {},
      connect,
    )
    expect(await silence.isGivenUpWithin(30_000)).toBe(false)
    expect(await silence.isGivenUpWithin(15_000)).toBe(true)
    await silence.close()
  })

  test('as the server states, whatever other comments come', async () => {
    const others = Array.from({ length: 4 }, () => [1000, ': ping'] as const)
    const silence = await hearing([[0, ': heartbeat 8000'], ...others], {}, connect)
    expect(await silence.isGivenUpWithin(16_000)).toBe(false)
    expect(await silence.isGivenUpWithin(8000)).toBe(true)
    await silence.close()
  })

  test('but none of a server that is quiet and sends none', async () => {
    for (const greeting of [[], [': hello', ': version 2', ': ready'], [': heartbeat 0']]) {
      const silence = await hearing(
        greeting.map((text) => [0, text] as const),
        {},
        connect,
      )
      expect(await silence.isGivenUpWithin(NEVER)).toBe(false)
      await silence.close()
    }
  })

  test('no sooner because some were held up on the way and came together', async () => {
    const silence = await hearing(
      [
        [8000, ':'],
        [8000, ':'],
        [17_000, ':'],
        [0, ':'],
        [0, ':'],
      ],
      {},
      connect,
    )
    expect(await silence.isGivenUpWithin(16_000)).toBe(false)
    await silence.close()
  })

  test('no sooner than after a second, however often they come', async () => {
    const silence = await hearing([[0, ': heartbeat 20']], {}, connect)
    expect(await silence.isGivenUpWithin(999)).toBe(false)
    expect(await silence.isGivenUpWithin(1)).toBe(true)
    await silence.close()
  })

  test('unless idleTimeoutMs says otherwise', async () => {
    const patient = await hearing([[0, ': heartbeat 8000']], { idleTimeoutMs: 0 }, connect)
    expect(await patient.isGivenUpWithin(NEVER)).toBe(false)
    await patient.close()
    const strict = await hearing([[0, ': heartbeat 8000']], { idleTimeoutMs: 500 }, connect)
    expect(await strict.isGivenUpWithin(500)).toBe(true)
    await strict.close()
  })
})

describe('a bus that states no interval', () => {
  test('is taken to send a heartbeat every 8 s once it has sent one', async () => {
    const comments = [
      [0, ': replay_complete'],
      [100, ': hb'],
    ] as const
    const silence = await hearing(comments, {}, connectBus)
    expect(await silence.isGivenUpWithin(16_000)).toBe(false)
    expect(await silence.isGivenUpWithin(8000)).toBe(true)
    await silence.close()
  })

  test('or less often, where the first one came later', async () => {
    const silence = await hearing([[30_000, ': heartbeat']], {}, connectBus)
    expect(await silence.isGivenUpWithin(60_000)).toBe(false)
    expect(await silence.isGivenUpWithin(30_000)).toBe(true)
    await silence.close()
  })
})

describe('after a connection that went silent', () => {
  afterEach(() => {
    vi.unstubAllGlobals()
  })

  /** The server, which has not answered the request after the silence. */
  async function unanswered(options: SseOptions = {}) {
    const server = fakeServer()
    vi.stubGlobal('fetch', server.fetch)
    const stream = connectBus('http://test/', options)
    void stream.next()
    ;(await server.latest()).answer(': heartbeat 8000\n\nid: e1:7\nevent: cursor\ndata:\n\n')
    // It is given up after 19,200 ms, and asked for again within 500.
    await pass(19_800)
    expect(server.exchanges.length).toBe(2)
    return { server, stream, request: await server.latest() }
  }

  test('the server is asked again as soon as it can be reached', async () => {
    const { server, stream, request } = await unanswered()
    await pass(3000)
    const probes = server.exchanges.slice(2)
    expect(probes.length).toBeGreaterThanOrEqual(3)
    expect(probes.every(({ method }) => method === 'HEAD')).toBe(true)
    // Only one waits beside the request.
    expect(probes.filter(({ aborted }) => !aborted).length).toBe(1)
    expect(request.aborted).toBe(false)

    probes.at(-1)?.refuse(404)
    const next = await server.latest()
    expect(request.aborted).toBe(true)
    expect([next.method, next.lastEventId]).toEqual(['GET', 'e1:7'])
    // It can be reached, so it is given its time.
    const count = server.exchanges.length
    await pass(9000)
    expect(server.exchanges.length).toBe(count)
    stream.close()
    await server.latest()
    expect(vi.getTimerCount()).toBe(0)
  })

  test('a server that answers is not probed', async () => {
    const { server, stream, request } = await unanswered()
    request.answer(': heartbeat 8000\n\n')
    await pass(8000)
    expect(server.exchanges.length).toBe(2)
    stream.close()
  })

  test.each([
    ['a POST', { method: 'POST' }],
    ["the caller's own fetch", { fetch: (url: string, init: RequestInit) => fetch(url, init) }],
  ])('nothing but the request itself is sent for %s', async (_, options) => {
    const { server, stream } = await unanswered(options)
    await pass(9000)
    expect(server.exchanges.length).toBe(2)
    stream.close()
  })
})
