import { expect, test } from 'vitest'
import { type BusEvent, EventBus, readHistory } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'

test('`last` counts events before the filter, and the `limit` of `readHistory` counts matches', async () => {
  const bus = new EventBus()
  for (const type of ['warning', 'warning', 'warning', 'line']) bus.publish({ type })
  bus.end()
  const filter = ({ type }: BusEvent) => type === 'warning'
  const text = await sseResponse(bus, new Request('http://localhost/'), { from: { last: 2 }, filter }).text()
  expect(text.match(/"id":\d/g)).toEqual(['"id":3'])
  expect((await readHistory(bus, { limit: 2, filter })).events).toMatchObject([{ id: 2 }, { id: 3 }])
})
