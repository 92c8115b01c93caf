import { expect, it, vi } from 'vitest'
import { createLogBus } from '../../src/backends/log/index.ts'
import { type BusLike, EventBus, shareDisconnects } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { useConsole } from '../support/console.ts'
import { MemoryServer } from '../support/log/memory-log.ts'
import { TestFile } from '../support/sqlite/bus.ts'

const printed = useConsole()

/** Equal messages are printed at most once a minute anyway. */
const passRateLimit = () => vi.advanceTimersByTimeAsync(120_000)

const BACKENDS: Record<string, () => () => BusLike | Promise<BusLike>> = {
  SQLite() {
    const file = TestFile.forTest()
    return () => file.open()
  },
  'a shared log'() {
    const server = new MemoryServer()
    return () => createLogBus(server.log())
  },
}

for (const [backend, start] of Object.entries(BACKENDS)) {
  async function reopenEnded(): Promise<BusLike> {
    const open = start()
    const first = await open()
    await first.end()
    await first.publish({ type: 'late' })
    await first.close()
    return open()
  }

  it(`a publish on ${backend} that had ended before it was opened is printed once`, async () => {
    const bus = await reopenEnded()
    expect(printed).toEqual([])
    for (const _ of [1, 2]) {
      await bus.publish({ type: 'placed' })
      await passRateLimit()
    }
    expect(printed).toEqual([expect.stringContaining('had ended before the bus was opened')])
    await bus.close()
  })

  it(`shareDisconnects on ${backend} that has ended is printed`, async () => {
    const bus = await reopenEnded()
    shareDisconnects(bus)
    await passRateLimit()
    expect(printed).toEqual([expect.stringContaining('shareDisconnects has stopped')])
    await bus.close()
  })

  it(`shareDisconnects on ${backend} that is closed is silent`, async () => {
    const bus = await start()()
    shareDisconnects(bus)
    await bus.close()
    await passRateLimit()
    expect(printed).toEqual([])
  })
}

it('an idempotencyKey that is only inside an event is printed once', async () => {
  const event = { type: 'paid', idempotencyKey: 'order-1' }
  new EventBus().publish(event, { idempotencyKey: 'order-1' })
  expect(printed).toEqual([])
  for (const _ of [1, 2]) {
    new EventBus().publish(event)
    await passRateLimit()
  }
  expect(printed).toEqual([expect.stringContaining('second argument')])
})

it.each<[object, number]>([
  [{ userId: 'ada' }, 1],
  [{ user_id: 'ada' }, 1],
  [{ userID: 'ada', user: 'ada' }, 0],
  [{ filterId: 7 }, 0],
])('two streams with %o warn %i times', async (options, count) => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  const bus = new EventBus()
  for (const _ of [1, 2]) await sseResponse(bus, new Request('http://127.0.0.1/'), options)
  bus.close({ drain: false })
  expect(warn.mock.calls).toEqual(Array(count).fill([expect.stringContaining('Did you mean "user"?')]))
})
