/** What a job may do with a bus that its registry has found idle. */

import { expect, onTestFinished, test, vi } from 'vitest'
import { type BusLike, BusRegistry, readHistory } from '../../../src/index.ts'
import { Row, SHOWN } from '../../support/bus/row.ts'
import { collect } from '../../support/garbage.ts'

type Create = (name: string) => BusLike | Promise<BusLike>

const IDLE_MS = 100
let jobCount = 0

export function testHeldBuses(start: () => Create | Promise<Create>): void {
  async function idleJob() {
    const create = vi.fn(await start())
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
    // Each test starts at another time, so that its warning is not rate-limited.
    vi.advanceTimersByTime(++jobCount * 3_600_000)
    const print = vi.spyOn(console, 'error').mockImplementation(() => {})
    const onDiagnostic = vi.fn()
    const rooms = new BusRegistry({ create, idleMs: IDLE_MS, maxBuses: 1, onDiagnostic })
    onTestFinished(() => {
      print.mockRestore()
      vi.useRealTimers()
      return rooms.close()
    })
    const held = await rooms.get('job')
    async function idle() {
      for (const [, bus] of rooms.entries()) void bus.lastEventId
      await vi.advanceTimersByTimeAsync(2 * IDLE_MS)
      expect(rooms.size).toBe(0)
    }
    async function stored() {
      const bus = await create('job')
      const { events } = await readHistory(bus)
      const seen = [...events.map(({ type }) => type), ...(bus.ended ? ['(end)'] : [])]
      await bus.close()
      return seen
    }
    await held.publish({ type: 'started' })
    await idle()
    return { create, rooms, held, idle, stored, onDiagnostic, print }
  }

  test.each(['publish', 'publishEphemeral', 'end'] as const)(
    'warns of a forwarded %s, with both remedies',
    async (method) => {
      const { rooms, held, print } = await idleJob()
      expect(held.closed).toBe(true)
      await held[method]?.({ type: 'late' })
      await rooms.close()
      expect(print.mock.calls).toEqual([
        [expect.stringMatching(/forwarded.*bus\.closed.*get\(\) for each use.*"job"/)],
      ])
    },
  )

  test('loses nothing over several idle periods, even at maxBuses and right before a shutdown', async () => {
    const { rooms, held, idle, stored } = await idleJob()
    await held.publish({ type: 'progress' }, { idempotencyKey: 'a' })
    await idle()
    await collect()
    await rooms.get('other')
    void held.publish({ type: 'retry' }, { idempotencyKey: 'a' })
    void held.publish({ type: 'result' })
    void held.end()
    await rooms.close()
    expect(await stored()).toEqual(['started', 'progress', 'result', '(end)'])
  })

  test('reaches a reader that has returned', async () => {
    const { create, rooms, held } = await idleJob()
    const seen: string[] = []
    const frames = (await rooms.get('job')).subscribe({ onEphemeral: ({ type }) => void seen.push(type) })
    held.publishEphemeral?.({ type: 'typing' })
    expect(await held.publish({ type: 'result' })).toMatchObject({ id: 2 })
    await held.end()
    for await (const { type } of frames) seen.push(type)
    expect(seen).toEqual(['typing', 'result'])
    expect(create).toHaveBeenCalledTimes(2)
  })

  test('keeps its order and its data while the room reopens', async () => {
    const { rooms, held, stored } = await idleJob()
    const second = Promise.resolve(rooms.get('job')).then(() => void held.publish({ type: 'second' }))
    const input = new (class {
      type = 'first'
    })()
    void held.publish(input)
    input.type = 'reused'
    await second
    await held.close()
    expect(await stored()).toEqual(['started', 'first', 'second'])
  })

  test('passes on only what the toJSON of an instance shows', async () => {
    const { rooms, held } = await idleJob()
    void held.publish(new Row())
    await held.close()
    expect((await readHistory(await rooms.get('job'))).events.at(-1)).toEqual({ id: 2, ...SHOWN })
  })

  test('closes only after the write that it has passed on', async () => {
    const { held } = await idleJob()
    const settled: string[] = []
    void Promise.resolve(held.publish({ type: 'result' })).then(() => settled.push('publish'))
    await held.close()
    expect(settled).toEqual(['publish'])
  })

  test.each<[string, (job: Awaited<ReturnType<typeof idleJob>>) => unknown]>([
    ['its own close', ({ held }) => held.close()],
    ['the close of the current bus', async ({ rooms }) => (await rooms.get('job')).close()],
    ['the close of the registry', ({ rooms }) => rooms.close()],
    ['a delete, although the name is used again', ({ rooms }) => rooms.delete('job') || rooms.get('job')],
  ])('writes nothing after %s', async (_, finish) => {
    const job = await idleJob()
    await finish(job)
    job.create.mockClear()
    expect(await job.held.publish({ type: 'late' })).toBeUndefined()
    await job.held.end()
    expect(job.create).not.toHaveBeenCalled()
    expect(await job.stored()).toEqual(['started'])
  })

  test('reports a room that cannot reopen once, and tries again with the next write', async () => {
    const { create, held, stored, onDiagnostic } = await idleJob()
    const error = new Error('down')
    create.mockImplementationOnce(() => {
      throw error
    })
    onDiagnostic.mockImplementation(() => void held.publish({ type: 'complaint' }))
    await Promise.allSettled([held.publish({ type: 'lost' })])
    expect(onDiagnostic.mock.calls).toMatchObject([[{ reason: 'not_stored', error }, 'job']])
    await held.publish({ type: 'result' })
    expect(await stored()).toEqual(['started', 'result'])
  })
}
