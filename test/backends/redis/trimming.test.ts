import { expect, it } from 'vitest'
import type { LogBus } from '../../../src/backends/log/index.ts'
import { Follower, last, publish, TOLERANT_TIMEOUT_MS } from '../../support/log/shared-bus.ts'
import { saveState } from '../../support/log/states.ts'
import { KEY, node, pair } from '../../support/redis/bus.ts'
import { retainedIds, storedIds, urlOfUser } from '../../support/redis/history.ts'
import { describeOnRedis, RedisServer, sharedRedis } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

const shared = sharedRedis()
const NO_CHECK = { checkIntervalMs: Infinity }
const [HASH, OTHER_HASH] = [`${KEY}:states`, `${KEY}:states{${KEY}}`]

const save = (bus: LogBus, name: string, lastEventId: number) =>
  saveState(bus, name, { data: name, lastEventId, epoch: bus.epoch })

const fieldsOf = async (hash: string) => ((await shared().call('HKEYS', hash)) as string[]).sort()

describeOnRedis('trim', () => {
  it('is announced to an idle process', async () => {
    const [a, b] = await pair(shared().url, NO_CHECK)
    await publish(a.bus, 3)
    await until(() => b.bus.lastEventId === 3)
    await a.bus.trim(2)
    expect(await storedIds(shared())).toEqual([3])
    await until(() => b.bus.earliestAvailableId === 3)
  })

  it('is found by the safety check without Pub/Sub, and XREAD goes on in the empty stream', async () => {
    const url = await urlOfUser(shared(), '~* resetchannels +@all')
    const [checking, unchecked] = [await node(url, { checkIntervalMs: 100 }), await node(url, NO_CHECK)]
    const followers = [checking, unchecked].map(({ bus }) => new Follower(bus))
    const { bus } = await node(url)
    const events = await publish(bus, 2)
    for (const follower of followers) await follower.upTo(last(events))
    await bus.trim()
    await until(() => checking.bus.earliestAvailableId === 3)
    events.push(...(await publish(bus, 2)))
    for (const follower of followers)
      expect(await follower.upTo(last(events))).toMatchObject({ events, resyncs: [] })
  })

  it('keeps the byte limit working after the stream was empty', async () => {
    const [a, b] = await pair(shared().url, { maxRingBytes: 120 })
    await publish(a.bus, 5)
    await a.bus.trim()
    expect(await retainedIds(b.bus)).toEqual([])
    await publish(b.bus, 4)
    expect([await retainedIds(a.bus), await storedIds(shared())]).toEqual(Array(2).fill([7, 8, 9]))
  })

  it.each(['open', 'ended'])('leaves an %s stream its last ID and epoch through a restart', async (state) => {
    const server = await RedisServer.start('--appendonly', 'yes')
    const { bus } = await node(server.url, { maxRingBytes: 1000 })
    await publish(bus, 3)
    if (state === 'ended') await bus.end()
    await bus.trim()
    await server.kill()
    await server.up()
    for (const each of [bus, (await node(server.url, { maxRingBytes: 1000 })).bus]) {
      expect(await retainedIds(each)).toEqual([])
      expect(each).toMatchObject({ epoch: bus.epoch, lastEventId: 3, ended: state === 'ended' })
    }
  })

  it('does not hide that an empty stream has lost events', async () => {
    const server = shared()
    const { bus } = await node(server.url, NO_CHECK)
    const { epoch } = bus
    await publish(bus, 2)
    await bus.trim()
    await server.call('COPY', KEY, 'backup')
    await publish(bus, 1)
    await server.call('RENAME', 'backup', KEY)
    await bus.catchUp()
    expect([bus.epoch === epoch, bus.inheritedId]).toEqual([false, 2])
  })

  it('respects and deletes states in both hashes', async () => {
    const server = shared()
    const { bus } = await node(server.url, { timeoutMs: TOLERANT_TIMEOUT_MS })
    await publish(bus, 3)
    await server.call('SET', HASH, 'taken')
    await save(bus, 'a:behind', 1)
    await save(bus, 'moved', 1)
    await server.call('DEL', HASH)
    await save(bus, 'b', 1)
    await save(bus, 'moved', 2)
    const refusal = await bus.trim(2).catch((error) => error)
    expect([refusal.code, refusal.names.sort()]).toEqual(['projection_behind', ['a:behind', 'b']])
    expect(await storedIds(server)).toEqual([1, 2, 3])
    await bus.trim(2, { force: true })
    expect([await fieldsOf(HASH), await fieldsOf(OTHER_HASH)]).toEqual([['cursor:moved', 'state:moved'], []])
  })

  it('keeps a state of an earlier epoch only as far as that was inherited', async () => {
    const server = shared()
    const first = await node(server.url)
    await publish(first.bus, 2)
    await server.call('COPY', KEY, 'backup')
    await publish(first.bus, 2)
    await save(first.bus, 'count', 4)
    await server.call('RENAME', 'backup', KEY)
    await first.bus.catchUp()
    await publish(first.bus, 2)
    await first.bus.trim(2)
    expect(await fieldsOf(HASH)).toHaveLength(2)
    await first.bus.trim(3, { force: true })
    expect(await fieldsOf(HASH)).toEqual([])
  })

  it('leaves alone a bus whose key is that of the hash', async () => {
    const neighbor = await node(shared().url, { key: HASH })
    await publish(neighbor.bus, 1)
    const { bus } = await node(shared().url)
    await publish(bus, 2)
    await bus.trim()
    expect([await storedIds(shared()), await retainedIds(neighbor.bus)]).toEqual([[], [1]])
  })

  it.each(['~bus +@all', '~* +@all -@hash'])(
    'works for a user who cannot store states: %s',
    async (rules) => {
      const { bus, reports } = await node(await urlOfUser(shared(), `&* ${rules}`))
      await publish(bus, 2)
      await bus.trim(1)
      expect([await storedIds(shared()), reports]).toEqual([[2], []])
    },
  )

  it.each(['-xtrim', '-hdel'])('rejects for a user with %s', async (rule) => {
    const { bus } = await node(await urlOfUser(shared(), `&* ~* +@all ${rule}`))
    await publish(bus, 2)
    await save(bus, 'count', 1)
    await expect(bus.trim(2, { force: true })).rejects.toMatchObject({ code: 'permission_denied' })
  })
})
