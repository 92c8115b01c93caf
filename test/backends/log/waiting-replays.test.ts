/** What happens to a subscriber while its replay waits for the log. */

import { expect, test } from 'vitest'
import { complete, DONE, EPOCH, range } from '../../support/bus/frames.ts'
import { framesOf } from '../../support/bus/reading.ts'
import { until } from '../../support/until.ts'
import { failure, follow, open, QuietServer, readAll, settle } from './scripted-log.ts'

test('live events that overflow the queue before the cursor is checked are caught up', async () => {
  const { bus, server, follower } = await open()
  follower.onEntries(server.write(100))
  const lastEventId = bus.lastEventId
  const subscription = bus.subscribe({ lastEventId, maxQueued: 2, onEvicted: 'resume', warnings: false })
  await settle()
  expect(await readAll(subscription)).toEqual([complete(0), ...range(lastEventId + 1, 100)])
})

test('a cursor ahead of the bus is not evicted by the events before it', async () => {
  const { bus, server, follower, reports } = await open({ ringSize: 10 })
  follower.onEntries(server.write(100))
  const subscription = bus.subscribe({ lastEventId: 98, epoch: EPOCH })
  await settle()
  expect([await readAll(subscription), reports]).toEqual([[99, 100, complete(2, 100)], []])
})

test('a subscriber without a policy catches up with events that only the log has', async () => {
  const { bus, server } = await open()
  const subscription = bus.subscribe({ warnings: false })[Symbol.asyncIterator]()
  server.write(1300)
  await bus.catchUp()
  const frames = follow(subscription)
  await until(() => frames.length >= 1300 || frames.some((frame) => typeof frame !== 'number'))
  expect(frames).toEqual(range(1, 1300))
})

test('a filter sees each event once, also if the catch-up has to wait for the log', async () => {
  const { bus, server } = await open()
  const seen: number[] = []
  const subscription = bus.subscribe({ warnings: false, filter: ({ id }) => seen.push(id) > 0 })
  subscription[Symbol.asyncIterator]()
  server.write(1300)
  await bus.catchUp()
  const frames = follow(subscription)
  await until(() => frames.length >= 1300)
  expect(seen).toEqual(range(1, 1300))
})

test('a filter judges the event of a new epoch that has the ID of one that did not fit', async () => {
  const { bus, server } = await open({}, new QuietServer(0))
  let isAllowed = true
  const subscription = bus.subscribe({ maxQueued: 2, onEvicted: 'resume', filter: () => isAllowed })
  server.write(3)
  await bus.catchUp()
  isAllowed = false
  server.replace('next', 5)
  await bus.catchUp()
  expect((await readAll(subscription)).filter((frame) => typeof frame === 'number')).toEqual([1, 2])
})

test('a restored log that reuses the ID of an event that did not fit gets no event past the filter', async () => {
  const { bus, server } = await open()
  const subscription = bus.subscribe({
    maxQueued: 2,
    onEvicted: 'resume',
    warnings: false,
    filter: ({ type }) => type === 'tick',
  })
  server.write(1300)
  await bus.catchUp()
  server.rollBackTo(1)
  server.write(1299, { json: '{"v":1,"type":"secret"}' })
  const types: string[] = []
  for await (const { type } of subscription) if (types.push(type) === 3) break
  expect(types).toEqual(['tick', 'tick', 'tick'])
})

test('next() rejects, and does not throw, if the replay has failed before it', async () => {
  const { bus, log } = await open({}, new QuietServer(3))
  await settle()
  const error = failure('fatal')
  log.sync.mockRejectedValueOnce(error)
  const subscription = bus.subscribe({ lastEventId: 0 })
  await settle()
  await expect(subscription.next()).rejects.toMatchObject({ message: expect.stringContaining(error.message) })
  expect(await framesOf(subscription)).toEqual([DONE])
})
