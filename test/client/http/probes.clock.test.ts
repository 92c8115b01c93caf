/** The HEAD probes of a client whose server has gone silent, with both sides' default timers. */

import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { connectBus, connectChannels, type SseOptions } from '../../../src/client/index.ts'
import { EventBus } from '../../../src/index.ts'
import { channelsResponse, sseResponse } from '../../../src/server/web/index.ts'
import { silentNetwork } from '../../support/client/silent-network.ts'
import { pass } from '../../support/clock.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const URL = 'http://test/'
type Options = Pick<SseOptions, 'maxRetryMs' | 'connectTimeoutMs' | 'signal'>

describe.each([
  { name: 'connectBus', connect: (options: Options) => connectBus(URL, options), serve: sseResponse },
  {
    name: 'a channel',
    connect: (options: Options) => connectBus(connectChannels(URL, options).channel('a')),
    serve: (bus: EventBus, request: Request) => channelsResponse(() => ({ bus }), request),
  },
])('$name', ({ connect, serve }) => {
  async function connected(options: Options = {}) {
    const bus = new EventBus()
    const network = silentNetwork((request) => serve(bus, request))
    const life = new AbortController()
    onTestFinished(() => life.abort())
    const stream = connect({ ...options, signal: life.signal })
    void (async () => {
      for await (const _ of stream);
    })()
    await pass(1000)
    expect(stream.readyState).toBe(1)
    return { network, stream }
  }

  test('sends at most 35 requests in a stall of 120 s, and is back within 11 s', async () => {
    const { network, stream } = await connected()
    network.goSilent(120_000)
    await pass(120_000)
    expect(network.lost.length).toBeLessThanOrEqual(35)
    await pass(11_000)
    expect(stream.readyState).toBe(1)
  })

  test.each([0, 3500, 6900])(
    'is back within 3 s of each outage of 25 s, the first after %d ms',
    async (ms) => {
      const { network, stream } = await connected()
      await pass(ms)
      for (let outage = 0; outage < 4; outage++) {
        network.goSilent(25_000)
        await pass(25_000)
        expect(stream.readyState).toBe(0)
        await pass(3000)
        expect(stream.readyState).toBe(1)
        await pass(10_000)
      }
    },
  )

  test.each([
    [undefined, [840, 1008], 10_000],
    [1000, [840, 1000], 1000],
    [0, [700, 700], 700],
  ])(
    'with maxRetryMs %s, sends seven quick probes, and then waits %j ms, up to %d',
    async (maxRetryMs, next, last) => {
      const { network } = await connected({ maxRetryMs, connectTimeoutMs: 0 })
      network.goSilent()
      await pass(120_000)
      const delays = network.probeDelays()
      expect([...delays.slice(0, 9), delays.at(-1)]).toEqual([...Array(7).fill(700), ...next, last])
    },
  )

  test.each([800, 2000])('probes quickly again after reconnect(), %d ms into a request', async (ms) => {
    const { network, stream } = await connected()
    network.goSilent()
    await pass(100_000)
    network.lost.length = 0
    while (network.lost.at(-1)?.method !== 'GET') await pass(100)
    await pass(ms)
    network.lost.length = 0
    stream.reconnect()
    await pass(5200)
    expect(network.probeDelays()).toHaveLength(7)
  })
})
