import { describe, expect, it } from 'vitest'
import { range } from '../support/bus/frames.ts'
import { Follower, last, type Node, Publisher, publish, saidBy } from '../support/log/shared-bus.ts'
import { until } from '../support/until.ts'
import { pairOn, type StartSite } from './site.ts'

const pay = ({ bus }: Node, idempotencyKey: string, data: string) =>
  bus.publish({ type: 'paid', data }, { idempotencyKey })

export function failover(start: StartSite): void {
  describe('a backend that is killed and comes back with its data', () => {
    it('has lost nothing that was acknowledged, on any node', async () => {
      const site = await start()
      const nodes = await pairOn(site, Publisher.KEEP_ALL)
      const [a, b] = nodes
      const followers = [new Follower(a.bus), new Follower(b.bus)]
      const publishers = [new Publisher(a, 'a'), new Publisher(b, 'b')]
      for (let round = 0; round < 3; round++) {
        await Promise.all(publishers.map((publisher) => publisher.more(300)))
        await site.kill()
        await site.up()
      }
      await Promise.all(publishers.map((publisher) => publisher.more(300)))
      for (const publisher of publishers) await publisher.stop()
      const [last] = await publish(a.bus, 1)
      if (last === undefined) throw new Error('nothing was published')

      for (const follower of followers) {
        await follower.upTo(last)
        expect(follower.resyncs).toEqual([])
        expect(follower.events.map(({ id }) => id)).toEqual(range(1, last.id))
        for (const [at, name] of ['a', 'b'].entries()) {
          // Each publisher said 1, 2, 3 …, none of it twice and none of it not at all.
          expect(publishers[at]?.errors).toEqual([])
          expect(saidBy(name, follower.events)).toEqual(range(1, publishers[at]?.published as number))
        }
      }
      for (const { changes } of nodes) {
        expect(changes).toEqual(Array(3).fill(['backend_unavailable', 'backend_available']).flat())
      }
    })
  })

  describe('a backend that is killed and comes back without its data', () => {
    it('costs each subscriber one resync, and all go on in one new epoch', async () => {
      const site = await start()
      const erase = site.backup()
      const [a, b] = await pairOn(site, Publisher.KEEP_ALL)
      const before = a.bus.epoch
      const followers = [a, a, b, b].map(({ bus }) => new Follower(bus))
      const publishers = [new Publisher(a, 'a'), new Publisher(b, 'b')]
      await Promise.all(publishers.map((publisher) => publisher.more(500)))
      await site.kill()
      erase()
      await site.up()
      await Promise.all(publishers.map((publisher) => publisher.more(500)))
      for (const publisher of publishers) await publisher.stop()
      const [last] = await publish(b.bus, 1)
      if (last === undefined) throw new Error('nothing was published')

      for (const follower of followers) {
        await follower.upTo(last)
        expect(follower.reasons).toEqual(['epoch_reset'])
        expect(follower.cursor.epoch).not.toBe(before)
      }
      expect(a.bus.epoch).toBe(b.bus.epoch)
    })

    it('costs a cursor of before one resync, on either node', async () => {
      const site = await start()
      const erase = site.backup()
      const [a, b] = await pairOn(site)
      const { epoch } = a.bus
      await publish(a.bus, 5)
      await site.kill()
      erase()
      await site.up()
      const [last] = await publish(b.bus, 7).then((events) => events.slice(-1))
      for (const { bus } of [a, b]) {
        for (const lastEventId of [0, 3, 5]) {
          const follower = new Follower(bus, { lastEventId, epoch })
          await follower.upTo(last as NonNullable<typeof last>)
          expect(follower.reasons).toEqual(['epoch_reset'])
          expect(follower.events.map(({ id }) => id)).toEqual(range(1, 7))
        }
      }
    })
  })

  describe('a restart from an older backup', () => {
    it('keeps what the backup has, in a new epoch that can be told from a third', async () => {
      const site = await start()
      const [a, b] = await pairOn(site)
      const epochs = [a.bus.epoch]
      const kept = await publish(a.bus, 20)
      for (let restart = 0; restart < 2; restart++) {
        const restore = site.backup()
        await publish(b.bus, 1)
        await until(() => a.bus.lastEventId > kept.length)
        await site.kill()
        restore()
        await site.up()
        await until(() => [a, b].every(({ bus }) => !epochs.includes(bus.epoch)), 'a new epoch')
        epochs.push(a.bus.epoch)
        kept.push(...(await publish(a.bus, 5)))
      }
      const stranger = await site.node()
      for (const { bus } of [a, b, stranger]) {
        for (const epoch of epochs) {
          const follower = await new Follower(bus, { lastEventId: 3, epoch }).upTo(last(kept))
          expect(follower.reasons).toEqual(epoch === bus.epoch ? [] : ['epoch_reset'])
          expect(follower.events).toEqual(epoch === bus.epoch ? kept.slice(3) : kept)
        }
      }
    })

    it('loses the idempotency keys of lost events, and keeps those of the others', async () => {
      const site = await start()
      const [a, b] = await pairOn(site)
      const { epoch } = a.bus
      const follower = new Follower(b.bus)
      const kept = await pay(a, 'kept', 'first')
      const restore = site.backup()
      await pay(a, 'x', 'lost')
      await pay(b, 'y', 'lost')
      await until(() => follower.events.length === 3)
      await site.kill()
      restore()
      await site.up()

      // In reverse order, so that a stale key would name the other key's event.
      const events = [kept, await pay(b, 'y', 'y again'), await pay(a, 'x', 'x again')]
      expect(events).toMatchObject([{ id: 1 }, { id: 2, data: 'y again' }, { id: 3, data: 'x again' }])
      for (const node of [a, b, await site.node()]) {
        expect(await Promise.all(['kept', 'y', 'x'].map((key) => pay(node, key, 'retry')))).toEqual(events)
        expect(node.bus.lastEventId).toBe(3)
        expect(node.bus.epoch).not.toBe(epoch)
      }
      expect((await follower.upTo(last(await publish(b.bus, 1)))).reasons).toEqual(['epoch_reset'])
    })

    it('never returns to an epoch that has lost events', async () => {
      const site = await start()
      const { bus } = await site.node()
      const epochs = [bus.epoch]
      await publish(bus, 2)
      const restore = site.backup()
      for (let restart = 0; restart < 2; restart++) {
        await publish(bus, 1)
        await site.kill()
        restore()
        await site.up()
        await bus.catchUp()
        epochs.push(bus.epoch)
      }
      expect(new Set(epochs).size).toBe(3)
    })
  })
}
