import { describe, expect, test } from 'vitest'
import {
  failAll,
  failure,
  follow,
  holdReply,
  open,
  pass,
  QuietServer,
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
        await pass(5000)
        expect(healthOf(node)).toEqual(DOWN)
      }
      client.abort()
      log[method].mockImplementation(real[method] as never)
      await pass(11_000)
      expect(healthOf(node)).toEqual(RECOVERED)
    },
  )
})

test('a silent backend is reported', async () => {
  const node = await open()
  const release = holdReply(node.log.sync)
  node.follower.onChange()
  await pass(25_000)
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
  await pass(5000)
  log.append.mockImplementation(real.append)
  await pass(11_000)
  expect(healthOf(node)).toEqual(DOWN)
  log.read.mockImplementation(real.read)
  await pass(11_000)
  expect(healthOf(node)).toEqual(RECOVERED)
})
