import { expect, onTestFinished, test, vi } from 'vitest'
import { createLogBus, type LogBus } from '../../../src/backends/log/index.ts'
import { range } from '../../support/bus/frames.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'

const pay = async (bus: LogBus, n: number) =>
  (await bus.publish({ type: 'paid' }, { idempotencyKey: `${n}` }))?.id

/** A new bus on a log with 200 keys. */
async function restart() {
  const server = new MemoryServer({ pageSize: 100 })
  const first = await createLogBus(server.log())
  await Promise.all(range(1, 200).map((n) => pay(first, n)))
  await first.close()
  const log = server.log()
  const bus = await createLogBus(log, { onDiagnostic() {} })
  onTestFinished(() => bus.close())
  return { bus, server, read: vi.spyOn(log, 'read') }
}

test('scattered duplicates take one read per page', async () => {
  const { bus, read } = await restart()
  const ids = range(1, 100).map((n) => 202 - 2 * n)
  expect(await Promise.all(ids.map((n) => pay(bus, n)))).toEqual(ids)
  expect(read).toHaveBeenCalledTimes(2)
})

test('a backlog that is redelivered in any order reads each event once, also across a trim', async () => {
  const { bus, read } = await restart()
  const ids = range(1, 200).map((n) => ((n * 77) % 200) + 1)
  for (const id of ids) expect(await pay(bus, id)).toBe(id)
  await bus.trim(50)
  for (const id of ids.filter((id) => id > 50)) expect(await pay(bus, id)).toBe(id)
  expect(read).toHaveBeenCalledTimes(200)
})

test('a key is free if its event is trimmed between the lookup and the read', async () => {
  const { bus, server, read } = await restart()
  read.mockImplementationOnce(async () => {
    await server.log().trim?.(bus.epoch, 7)
    return []
  })
  expect(await pay(bus, 7)).toBe(201)
})

test('an event that cannot be read fails only its own duplicate', async () => {
  const { bus, read } = await restart()
  read.mockResolvedValue([])
  expect(await Promise.allSettled([pay(bus, 7), pay(bus, 201)])).toMatchObject([
    { reason: { code: 'invalid_log' } },
    { value: 201 },
  ])
})
