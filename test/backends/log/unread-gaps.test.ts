import { describe, expect, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { handleEvents } from '../../../src/extensions/router/index.ts'
import { followBus } from '../../../src/index.ts'
import { read } from '../../conformance/world.ts'
import { range, resync } from '../../support/bus/frames.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { openNode, publish, publishTogether } from '../../support/log/shared-bus.ts'
import { until } from '../../support/until.ts'

describe.each(['trimmed', 'deleted'])('when unread events are %s', (loss) => {
  async function setUp() {
    const server = new MemoryServer({ hint: () => 'nothing', keepsLastBatchOnly: true })
    const open = () =>
      openNode((options) => createLogBus(server.log(), options), { checkIntervalMs: Infinity })
    const { bus } = await open()
    async function lose() {
      if (loss === 'deleted') server.stored = undefined
      await publish((await open()).bus, 5)
      await bus.catchUp()
    }
    return { bus, lose }
  }

  test('a subscription that resumes from its position hears of the gap', async () => {
    const { bus, lose } = await setUp()
    await publish(bus, 1)
    const first = bus.subscribe()
    await lose()
    await first.return()
    const second = bus.subscribe({ lastEventId: first.position, epoch: first.epoch })
    expect((await second.next()).value?.type).toBe('state_resync_required')
  })

  test('a worker that stops before it hears of the gap leaves it to the next one', async () => {
    const { bus, lose } = await setUp()
    const onGap = vi.fn()
    let finish = () => {}
    const first = handleEvents(bus, { onGap }, () => new Promise<void>((resolve) => (finish = resolve)))
    await publish(bus, 1)
    await lose()
    const closing = first.close()
    finish()
    await closing
    expect([first.position, onGap.mock.calls]).toEqual([1, []])
    const second = handleEvents(bus, { lastEventId: first.position, epoch: first.epoch, onGap }, () => {})
    await until(() => second.position === bus.lastEventId)
    expect([second.epoch, onGap.mock.calls.length]).toEqual([bus.epoch, 1])
  })
})

test('a subscriber with from has the epoch that began before its replay', async () => {
  const server = new MemoryServer({ hint: () => 'nothing' })
  const open = () => openNode((options) => createLogBus(server.log(), options), { checkIntervalMs: Infinity })
  const { bus } = await open()
  await publish(bus, 1)
  server.stored = undefined
  const { bus: writer } = await open()
  await publish(writer, 2)
  const { value } = await followBus(bus, { from: 'earliest' }).next()
  expect(value?.cursor).toBe(`${writer.epoch}:${value?.frame.id ?? 0}`)
})

test.each([undefined, 'resume'] as const)(
  'a subscriber that is behind with onEvicted: %s is told of a new epoch, and goes on in it',
  async (onEvicted) => {
    const server = new MemoryServer({ hint: () => 'nothing' })
    const open = () =>
      openNode((options) => createLogBus(server.log(), options), { checkIntervalMs: Infinity })
    const { bus, reports } = await open()
    const subscription = bus.subscribe({ warnings: false, onEvicted })[Symbol.asyncIterator]()
    await publishTogether(bus, 300)
    server.stored = undefined
    const { bus: writer } = await open()
    await publish(writer, 2)
    await bus.catchUp()
    const gap = resync('epoch_reset', 256, 1, { epoch: writer.epoch, detail: 'epoch_mismatch' })
    expect(await read(subscription, 259)).toEqual([...range(1, 256), gap, 1, 2])
    await publish(bus, 1)
    expect(await read(subscription, 1)).toEqual([3])
    expect([subscription.epoch, bus.stats().resyncs]).toEqual([writer.epoch, 1])
    expect(reports.map(({ type }) => type)).toEqual(['state_resync_required'])
  },
)
