/* The bounds of a hold at their real size. test/conformance/holds.ts has the other rules. */

import { expect, test } from 'vitest'
import { importEvents, lostHolds, work } from '../../conformance/stored-site.ts'
import { TestFile } from '../../support/sqlite/bus.ts'

test.each([
  { bound: '1,000,000 events', within: 998_000, data: 0 },
  { bound: '256 MiB', within: 24_000, data: 'x'.repeat(10_500) },
])('a name loses its hold at $bound, which is reported once', async ({ within, data }) => {
  const { names, onDiagnostic } = lostHolds()
  const bus = TestFile.forTest().open({ onDiagnostic })
  await work(bus, { type: 'none' })
  await importEvents(bus, within, data)
  expect(names).toEqual([])
  await importEvents(bus, 6000, data)
  expect(names).toEqual(['handler:mails'])
  expect(await work(bus, { type: 'none' })).toEqual([{ from: 1, to: expect.any(Number) }])
})
