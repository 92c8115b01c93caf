/* What only fast-check 3 and 4 have. The mock needs the isolated process of a clock test. */

import * as fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import { checkConsumer } from '../../src/testing/index.ts'

vi.mock('fast-check', () => import('fast-check-4'))

const ADDRESS = 'http://localhost/events'
const quick = { seed: 1, timeout: 10_000, endOnFailure: true }
const numbers = {
  events: fc.array(fc.record({ type: fc.constant('number'), data: fc.nat() })),
  expected: (events: readonly { data: unknown }[]) => events.map(({ data }) => data),
}

test.each(['asyncBeforeEach', 'asyncAfterEach'])(
  'a global %s runs for each scenario of a strict check, and changes no list',
  async (name) => {
    async function listsOfCheck(): Promise<unknown[]> {
      const lists: unknown[] = []
      async function consume(fetch: typeof globalThis.fetch): Promise<unknown[]> {
        const items: unknown[] = []
        for await (const frame of connectBus(ADDRESS, { fetch })) if (frame.id) items.push(frame.data)
        lists.push(items)
        return items
      }
      await checkConsumer({ ...numbers, consume, strict: true }, { ...quick, numRuns: 3 })
      return lists
    }
    const expected = await listsOfCheck()
    const configured = fc.readConfigureGlobal()
    onTestFinished(() => fc.configureGlobal(configured))
    const hook = vi.fn(async () => {})
    fc.configureGlobal({ ...configured, [name]: hook })
    expect(await listsOfCheck()).toEqual(expected)
    expect(hook).toHaveBeenCalledTimes(expected.length)
  },
)
