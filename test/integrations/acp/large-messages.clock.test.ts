/* One large message on a slow link. */

import { beforeEach, describe, expect, test } from 'vitest'
import { range } from '../../support/bus/frames.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { flush, SETUPS } from './support/deployment.ts'
import { deploy, isOpen, openWith, passSeconds } from './support/scenes.ts'

beforeEach(() => void fakeClock())

const RING_BYTES = 1_000_000

describe.each(SETUPS)('a large message in version $version over $transport', (setup) => {
  async function working() {
    const { site, agent } = deploy(setup, { limits: { maxRingBytes: RING_BYTES } })
    const page = await site.create()
    void page.prompt('go')
    await flush()
    return { agent, page }
  }

  test.each([0.9, 2])('of %d rings evicts nothing that a slow client has yet to read', async (rings) => {
    const { agent, page } = await working()
    // More than the queue of a subscriber holds, and less than makes the agent wait.
    const small = range(1, 600).map((n) => `${n} `.padEnd(400))
    const texts = [...small, 'x'.repeat(rings * RING_BYTES), ...small]
    page.network.throttle(0)
    for (const text of texts) agent.say(text)
    await passSeconds(3)
    page.network.throttle(Infinity)
    for (let second = 0; second < 9 && !page.text.endsWith(`x${small.join('')}`); second++)
      await passSeconds(1)
    expect([page.resyncReasons, page.text === `[go]${texts.join('')}`]).toEqual([[], true])
  })

  test('that exceeds the ring is not sent again after a disconnect, which may recur', async () => {
    const { agent, page } = await working()
    page.network.throttle(0)
    agent.say('x'.repeat(2 * RING_BYTES))
    await flush()
    page.network.goOffline()
    page.network.throttle(Infinity)
    page.network.goOnline()
    await passSeconds(2)
    expect(page.resyncReasons).toEqual(['ring_evicted'])
  })

  test('is not retained beyond the ring for a client that is offline', async () => {
    const { agent, page } = await working()
    page.network.goOffline()
    await flush()
    agent.say('x'.repeat(2 * RING_BYTES))
    await flush()
    page.network.goOnline()
    await passSeconds(2)
    expect(page.resyncReasons).toEqual(['ring_evicted'])
  })
})

describe.each(SETUPS.filter(({ transport }) => transport === 'WebSocket'))(
  'a WebSocket that goes silent again and again in version $version',
  (setup) => {
    test.each([
      ['keeps doubling its patience while a session is opening', true, [1, 2, 4]],
      ['otherwise starts over once it has received something', false, [1, 2, 2]],
    ])('%s', async (_, isOpening, expected) => {
      const { site, agent, diagnostics } = deploy(setup, { heartbeatMs: 1000 })
      const page = await site.create()
      agent.intercept = isOpen
      if (isOpening) void openWith(page, { sessionId: 'slow' })
      const sockets = () => diagnostics.filter(({ type }) => /stream_(reclaimed|replaced)/.test(type)).length
      const factors = []
      for (const _ of expected) {
        await passSeconds(2)
        const before = sockets()
        page.network.throttle(0)
        let waited = 0
        for (; sockets() === before && waited < 30; waited++) await passSeconds(1)
        // The usual patience is 2.4 heartbeats.
        factors.push(Math.round(waited / 2.4))
        page.network.throttle(Infinity)
      }
      expect(factors).toEqual(expected)
    })
  },
)
