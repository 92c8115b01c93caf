import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { idempotency } from '../../conformance/idempotency.ts'
import { useWorld } from '../../conformance/suite.ts'
import { range } from '../../support/bus/frames.ts'
import { Follower, last, Publisher, publish, saidBy, withoutSweep } from '../../support/log/shared-bus.ts'
import {
  age,
  HOUR,
  heard,
  node,
  pagedIds,
  poolOf,
  say,
  storedIds,
  uniqueName,
} from '../../support/postgres/bus.ts'
import { describeOnPgBouncer, PostgresServer, startPgBouncer } from '../../support/postgres/server.ts'
import { until } from '../../support/until.ts'

const WARNING = { type: 'callback_error', error: { code: 'listen_unavailable' } }

describeOnPgBouncer('PgBouncer', () => {
  describe('in transaction mode', () => {
    it('is reported once, and every event and the end arrive by polling', async () => {
      withoutSweep()
      const url = await startPgBouncer((await PostgresServer.start()).url, 'transaction')
      const pool = poolOf(url)
      const [a, b] = await Promise.all([node(url, { pool }), node(url)])
      const second = await node(url, { pool, key: 'second' })
      expect([a.reports, b.reports, second.reports]).toMatchObject([[WARNING], [WARNING], []])

      const follower = new Follower(a.bus)
      await publish(b.bus, 1)
      await heard(follower, 1)
      await say(pool, 1)
      await heard(follower, 2)
      await pool.query(
        "begin isolation level repeatable read; select resumable_bus.publish('room', 'said', '2'); commit",
      )
      expect(await heard(follower, 3)).toEqual([0, 1, 2])
      await b.bus.end()
      await until(() => follower.isOver)
      // Other clients of the pooler would get the notifications of a LISTEN that was left behind.
      const listening = range(1, 8).map(() =>
        pool.query('select from pg_listening_channels() c where c = resumable_bus.channel()'),
      )
      expect((await Promise.all(listening)).flatMap(({ rows }) => rows)).toEqual([])
    })

    it('brings a trim to polling buses, also read-only ones, and expires events', async () => {
      withoutSweep()
      const url = await startPgBouncer((await PostgresServer.start()).url, 'transaction')
      const options = { maxAgeMs: HOUR }
      const { bus } = await node(url, options)
      const others = await Promise.all([node(url, options), node(url, { ...options, readOnly: true })])
      const followers = others.map((other) => new Follower(other.bus))
      await publish(bus, 3)
      for (const follower of followers) await heard(follower, 3)
      await bus.trim(1)
      await until(() => others.every((other) => other.bus.earliestAvailableId === 2))
      await age(url, '1 hour')
      await publish(bus, 1)
      expect([await pagedIds(bus), await storedIds(url)]).toEqual([[4], [4]])
    })

    it('loses and repeats nothing through a crash and a restart of the server', async () => {
      const server = await PostgresServer.start()
      const url = await startPgBouncer(server.url, 'transaction')
      const options = { ...Publisher.KEEP_ALL, timeoutMs: 0 }
      const nodes = await Promise.all([node(url, options), node(url, options)])
      const followers = nodes.map(({ bus }) => new Follower(bus))
      const publishers = nodes.map((one, at) => new Publisher(one, `${at}`, 10))
      for (const stop of [() => server.kill(), () => server.stop()]) {
        await Promise.all(publishers.map((publisher) => publisher.more(100)))
        await stop()
        await server.up()
      }
      await Promise.all(publishers.map((publisher) => publisher.more(100)))
      for (const publisher of publishers) await publisher.stop()
      const end = last(await publish(nodes[0].bus, 1))
      for (const follower of followers) {
        expect((await follower.upTo(end)).reasons).toEqual([])
        for (const [at, { published, errors }] of publishers.entries()) {
          expect([saidBy(`${at}`, follower.events), errors]).toEqual([range(1, published), []])
        }
      }
    })
  })

  describe('idempotencyKey in transaction mode', () => {
    let server: PostgresServer

    beforeAll(async () => {
      server = await PostgresServer.startForFile()
    })

    afterAll(() => server.end())

    const world = useWorld({
      supports: ['several nodes', 'storage'],
      async open(options) {
        const url = await startPgBouncer(server.url, 'transaction')
        const key = uniqueName()
        const another = async () => (await node(url, { ...options, key })).bus
        // `node` closes its bus after the test.
        return { bus: await another(), another, close: async () => {} }
      },
    })
    idempotency(world)
  })

  it.each(['session', 'transaction'] as const)(
    'in %s mode carries ephemeral events if the listening connection is not shared',
    async (mode) => {
      withoutSweep()
      const server = await PostgresServer.start()
      const url = await startPgBouncer(server.url, mode)
      const options = mode === 'transaction' ? { listenPool: poolOf(server.url) } : {}
      const [a, b] = [await node(url, options), await node(url, options)]
      const received: unknown[] = []
      const follower = new Follower(b.bus, { onEphemeral: ({ data }) => received.push(data) })
      a.bus.publishEphemeral({ type: 'typing', data: 'Ann' })
      await publish(a.bus, 1)
      expect(await heard(follower, 1)).toEqual([0])
      await until(() => received.length > 0)
      expect([received, b.reports]).toEqual([['Ann'], []])
    },
  )
})
