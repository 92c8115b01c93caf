/** Only what waits for other processes keeps this one alive. */

import { expect, test, vi } from 'vitest'
import { createSqliteBus, type SqliteBus } from '../../../src/backends/sqlite/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { record } from '../../conformance/stored-site.ts'
import { publishNotes, TestFile } from '../../support/sqlite/bus.ts'
import { CAN_SHARE, TestDatabase } from '../../support/sqlite/database.ts'

/** The test runner has timers too, but it uses the original function. */
const started = vi.spyOn(globalThis, 'setTimeout')

/** The timers and watchers that keep the process alive, once the requests of this turn are done. */
async function countActive(): Promise<number> {
  for (let turn = 0; turn < 6; turn++) await new Promise(setImmediate)
  const timers = started.mock.results.filter(({ value }) => value.hasRef() && !value._destroyed)
  return timers.length + process.getActiveResourcesInfo().filter((name) => name.startsWith('FSEvent')).length
}

async function handleOn(bus: SqliteBus) {
  const { handler, done } = record(bus)
  await done()
  return handler
}

test('a bus with a subscriber, a projection and limits in time does not', async () => {
  const before = await countActive()
  const bus = TestFile.forTest().open({ ttlMs: 60_000, maxAgeMs: 60_000 })
  bus.subscribe()
  await createProjection(bus, { initial: 0, reduce: (n) => n + 1, storeAs: 'count' }).ready
  bus.publishEphemeral({ type: 'typing' })
  await publishNotes(bus, 1)
  expect(await countActive()).toBeLessThanOrEqual(before)
})

test('a stored handler does until it is closed, unless the file is locked for other processes', async () => {
  const before = await countActive()
  const handler = await handleOn(TestFile.forTest().open())
  expect((await countActive()) > before).toBe(CAN_SHARE)
  await handler.close()
  expect(await countActive()).toBeLessThanOrEqual(before)
})

test('a stored handler in memory does not', async () => {
  const before = await countActive()
  const connection = new TestDatabase(':memory:')
  const bus = createSqliteBus({ ...connection.source, key: 'bus' })
  await handleOn(bus)
  expect(await countActive()).toBeLessThanOrEqual(before)
  await bus.close()
  connection.close()
})

test('a read-only bus does while it has a subscriber', async () => {
  const before = await countActive()
  const bus = TestFile.forTest().open({ readOnly: true })
  expect(await countActive()).toBeLessThanOrEqual(before)
  const subscription = bus.subscribe()
  expect(await countActive()).toBeGreaterThan(before)
  await subscription.return()
  expect(await countActive()).toBeLessThanOrEqual(before)
})
