/* Buses with different values of `ttlMs` on one stream. Redis has its own clock, so the tests shorten the time that a key has left. */

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { LogBus } from '../../../src/backends/log/index.ts'
import type { RedisBusOptions } from '../../../src/backends/redis/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { publish } from '../../support/log/shared-bus.ts'
import { node } from '../../support/redis/bus.ts'
import { meddled, operationOf } from '../../support/redis/client.ts'
import { HOUR, urlOfUser } from '../../support/redis/history.ts'
import { describeOnRedis, sharedRedis } from '../../support/redis/server.ts'
import { untilAsync } from '../../support/until.ts'

vi.setConfig({ testTimeout: 30_000 })

const KEY = 'room:1'
const STATES = `${KEY}:states`
const MINUTE = 60_000
const YEAR = 365 * 24 * HOUR
const WITHOUT_PERSIST =
  '~room:* &room:* +@stream +@scripting +@hash +@pubsub +@connection +exists +del +pexpire +pttl +info +cluster|slots'

const shared = sharedRedis()

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

async function timeLeft(key: string): Promise<number> {
  const ms = Number(await shared().call('PTTL', key))
  return ms === -1 ? Infinity : ms
}

function untilLeft(key: string, ms: number): Promise<void> {
  return untilAsync(async () => (await timeLeft(key)) > ms, `${key} to have more than ${ms} ms left`)
}

async function leave(ms: number, ...keys: string[]): Promise<void> {
  for (const key of keys) await shared().call('PEXPIRE', key, `${ms}`)
}

async function countOn(bus: LogBus): Promise<void> {
  await createProjection(bus, { initial: 0, reduce: (sum) => sum + 1, storeAs: 'count' }).ready
  await publish(bus, 1)
}

describeOnRedis('the expiry of a stream', () => {
  describe.each([
    ['the default user', '~* &* +@all'],
    ['a user without PERSIST', WITHOUT_PERSIST],
  ])('for %s', (_, rules) => {
    let url: string
    beforeEach(async () => {
      url = await urlOfUser(shared(), rules)
      await shared().call('ACL', 'LOG', 'RESET')
    })
    afterEach(async () => expect(await shared().call('ACL', 'LOG')).toEqual([]))

    async function open(options: Partial<RedisBusOptions> = {}): Promise<LogBus> {
      return (await node(url, { key: KEY, checkIntervalMs: HOUR, ...options })).bus
    }

    /** Leaves an event and a stored state. */
    async function store(ttlMs: number): Promise<void> {
      const bus = await open({ ttlMs })
      await countOn(bus)
      await bus.close()
    }

    it('is put off, with that of its states, while a bus without a ttlMs is open', async () => {
      await store(3 * MINUTE)
      const bus = await open()
      for (let period = 0; period < 2; period++) {
        await leave(MINUTE, KEY, STATES)
        await vi.advanceTimersByTimeAsync(MINUTE)
        await untilLeft(KEY, 2 * MINUTE)
        await untilLeft(STATES, 3 * MINUTE)
      }
      await bus.close()
      expect(await timeLeft(KEY)).toBeLessThanOrEqual(3 * MINUTE)
      expect(await timeLeft(STATES)).toBeLessThanOrEqual(4 * MINUTE)
    })

    it('is put off by the opening itself if it is near', async () => {
      await store(HOUR)
      await leave(2000, KEY)
      await open()
      expect(await timeLeft(KEY)).toBeGreaterThan(2000)
    })

    it.each([
      ['sets one', 0],
      ['sets an earlier one', HOUR],
    ])('is put off by a quiet bus after another %s', async (_, before) => {
      await store(before)
      const synced: unknown[] = []
      const client = meddled(url, async (args, send) => {
        const reply = await send(args)
        if (operationOf(args) === 'sync') synced.push(reply)
        return reply
      })
      await (await open({ client })).catchUp()
      synced.length = 0
      await (await open({ ttlMs: 3 * MINUTE })).close()
      await untilAsync(async () => {
        await vi.advanceTimersByTimeAsync(10)
        return synced.length > 0
      }, 'the quiet bus to notice')
      await leave(MINUTE, KEY)
      await vi.advanceTimersByTimeAsync(MINUTE)
      await untilLeft(KEY, 2 * MINUTE)
      expect(await timeLeft(KEY)).toBeLessThanOrEqual(3 * MINUTE)
    })

    it('is neither added nor brought forward by a bus without a ttlMs', async () => {
      await store(0)
      await store(0)
      expect([await timeLeft(KEY), await timeLeft(STATES)]).toEqual([Infinity, Infinity])
      await store(MINUTE)
      const bus = await open()
      await store(HOUR)
      await bus.close()
      expect(await timeLeft(KEY)).toBeGreaterThan(HOUR / 2)
      expect(await timeLeft(STATES)).toBeGreaterThan(HOUR / 2)
    })

    it('is removed by a ttlMs of Infinity, with that of its states', async () => {
      await store(HOUR)
      await open({ ttlMs: Infinity })
      expect(await timeLeft(KEY)).toBeGreaterThan(YEAR)
      await untilLeft(STATES, YEAR)
    })

    it('is removed again after the last bus with a ttlMs has closed', async () => {
      const old = await open({ ttlMs: 3 * MINUTE })
      await countOn(old)
      await open({ ttlMs: Infinity })
      await old.close()
      await vi.advanceTimersByTimeAsync(MINUTE)
      for (const key of [KEY, STATES]) await untilLeft(key, YEAR)
    })

    it('does not pass to the states of a new stream with a ttlMs of Infinity', async () => {
      await store(HOUR)
      await shared().call('DEL', KEY)
      await store(Infinity)
      expect(await timeLeft(STATES)).toBeGreaterThan(YEAR)
    })

    it('needs no renewals once it is removed', async () => {
      await store(HOUR)
      await store(Infinity)
      await shared().call('CONFIG', 'RESETSTAT')
      await (await open()).close()
      expect(await shared().commandCounts()).not.toHaveProperty('pexpire')
    })

    it('is left alone by a read-only bus', async () => {
      await store(HOUR)
      await (await open({ readOnly: true, ttlMs: Infinity })).close()
      expect(await timeLeft(KEY)).toBeLessThanOrEqual(HOUR)
    })
  })

  it('is removed without another round trip before the bus opens', async () => {
    await (await node(shared().url, { key: KEY, ttlMs: HOUR })).bus.close()
    let release = () => {}
    const held = new Promise<void>((resolve) => (release = resolve))
    const client = meddled(shared().url, async (args, send) => {
      if (operationOf(args) === 'prolong') await held
      return send(args)
    })
    await node('', { client, key: KEY, ttlMs: Infinity })
    expect(await timeLeft(KEY)).toBe(Infinity)
    release()
  })
})
