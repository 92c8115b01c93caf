import { expect, it } from 'vitest'
import { createEventStore } from '../../../src/integrations/mcp/index.ts'
import { nested, suggestionsOf } from '../../support/session/input.ts'

it('refuses a message beyond the nesting limit, and replays one at the limit', async () => {
  const store = createEventStore({ ringSize: 2 })
  const first = await store.storeEvent('s', {})
  await store.storeEvent('s', nested(512))
  for (const depth of [513, 100_000]) {
    await expect(store.storeEvent('s', nested(depth))).rejects.toMatchObject({ code: 'event_rejected' })
  }
  const sent: object[] = []
  await store.replayEventsAfter(first, { send: async (_, message) => void sent.push(message) })
  expect(sent).toEqual([nested(512)])
})

it('warns of a misspelled option', () => {
  expect(suggestionsOf(() => createEventStore({ ttl: 1 } as object))).toEqual(['ttlMs'])
})
