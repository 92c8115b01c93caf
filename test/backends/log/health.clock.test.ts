import { describe, expect, test, vi } from 'vitest'
import { range } from '../../support/bus/frames.ts'
import { passWithTurns } from '../../support/clock.ts'
import {
  failAll,
  failure,
  follow,
  holdReply,
  open,
  outcomeOf,
  QuietServer,
  settle,
  TICK,
  useFakeClock,
} from './scripted-log.ts'

useFakeClock()

const DOWN = [false, 'backend_unavailable']
const RECOVERED = [true, 'backend_unavailable', 'backend_available']

const healthOf = ({ bus, reports }: Awaited<ReturnType<typeof open>>) => [
  bus.stats().backendAvailable,
  ...reports.map(({ type }) => type),
]

describe.each(['fatal', 'rejected', 'unknown'] as const)('a lasting failure (%s)', (kind) => {
  test.each(['sync', 'read', 'append'] as const)(
    'of %s is reported once, and ends without traffic',
    async (method) => {
      const node = await open({}, new QuietServer(3))
      const { bus, log, real } = node
      failAll(log[method], failure(kind))
      const client = new AbortController()
      follow(bus.subscribe({ lastEventId: 0, signal: client.signal }))
      for (let n = 0; n < 3; n++) {
        void bus.publish(TICK)
        await passWithTurns(5000)
        expect(healthOf(node)).toEqual(DOWN)
      }
      client.abort()
      log[method].mockImplementation(real[method] as never)
      await passWithTurns(11_000)
      expect(healthOf(node)).toEqual(RECOVERED)
    },
  )
})

test('a silent backend is reported', async () => {
  const node = await open()
  const release = holdReply(node.log.sync)
  node.follower.onChange()
  await passWithTurns(25_000)
  expect(healthOf(node)).toEqual(DOWN)
  await release()
  expect(healthOf(node)).toEqual(RECOVERED)
})

test('an outage continues if writes recover while reads still fail', async () => {
  const node = await open({}, new QuietServer(3))
  const { bus, log, real } = node
  for (const method of [log.append, log.read]) failAll(method, failure('fatal'))
  follow(bus.subscribe({ lastEventId: 0 }))
  void bus.publish(TICK)
  await passWithTurns(5000)
  log.append.mockImplementation(real.append)
  await passWithTurns(11_000)
  expect(healthOf(node)).toEqual(DOWN)
  log.read.mockImplementation(real.read)
  await passWithTurns(11_000)
  expect(healthOf(node)).toEqual(RECOVERED)
})

test('an end that is refused is an outage, until the driver finds the log writable', async () => {
  const checkWritable = vi.fn().mockRejectedValue(failure('fatal'))
  const node = await open({}, new QuietServer(), { checkWritable })
  node.log.end.mockRejectedValue(failure('fatal'))
  await expect(node.bus.end()).rejects.toThrow('fatal')
  await passWithTurns(15_000)
  expect(healthOf(node)).toEqual(DOWN)
  checkWritable.mockResolvedValue(undefined)
  await passWithTurns(1000)
  expect(healthOf(node)).toEqual(RECOVERED)
})

test.each(['sync', 'read', 'append'] as const)(
  'nothing probes %s after recovery or close',
  async (method) => {
    const nodes = [await open({}, new QuietServer(3)), await open({}, new QuietServer(3))] as const
    for (const { bus, log } of nodes) {
      failAll(log[method], failure('fatal'))
      if (method === 'append') void bus.publish(TICK)
      else follow(bus.subscribe({ lastEventId: 0 }))
    }
    await passWithTurns(2000)
    const [recovering, closing] = nodes
    void closing.bus.close({ drain: false })
    recovering.log[method].mockImplementation(recovering.real[method] as never)
    await passWithTurns(11_000)
    expect([healthOf(recovering), vi.getTimerCount()]).toEqual([RECOVERED, 0])
  },
)

test.each(['sync', 'read'] as const)('buses whose %s keeps failing take turns to retry', async (method) => {
  const nodes = await Promise.all(range(1, 10).map(() => open({}, new QuietServer(3))))
  for (const { bus, log } of nodes) {
    failAll(log[method], failure('rejected'))
    follow(bus.subscribe({ lastEventId: 0 }))
  }
  await passWithTurns(7000)
  for (const { log } of nodes) log[method].mockClear()
  await passWithTurns(3000)
  expect(nodes.reduce((sum, { log }) => sum + log[method].mock.calls.length, 0)).toBeLessThan(nodes.length)
  for (const { log, real } of nodes) log[method].mockImplementation(real[method] as never)
  await passWithTurns(2000)
  expect(nodes.map(healthOf)).toEqual(nodes.map(() => RECOVERED))
})

test('at most 10,000 publishes wait for a backend that is down', async () => {
  const { bus, server } = await open()
  server.kill()
  for (let n = 1; n < 10_000; n++) void bus.publish(TICK)
  const outcomes = [outcomeOf(bus.publish(TICK)), outcomeOf(bus.publish(TICK))]
  await settle()
  expect(outcomes).toEqual([{}, { error: expect.objectContaining({ code: 'backend_unavailable' }) }])
  server.up()
  await bus.publish(TICK)
  expect(outcomes[0]).toMatchObject({ value: { id: 10_000 } })
})
