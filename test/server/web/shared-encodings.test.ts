import { expect, it, onTestFinished } from 'vitest'
import { SharedEncodings } from '../../../src/server/web/shared-encodings.ts'
import { heard } from '../../support/http/client.ts'
import { makeBus, publishNotes, web } from '../../support/http/surfaces.ts'

it.each([10, 300_000])('each view gets its own ID for an event of %i bytes', async (size) => {
  const bus = makeBus()
  const snapshot = () => ({ data: null, lastEventId: 0 })
  const streams = await Promise.all(
    ['staff', 'guest', undefined].map((view) => web.open(bus, { view, snapshot })),
  )
  for (const stream of streams) await heard(stream, (t) => t.control('replay_complete').length > 0)
  const expected = streams.map(({ transcript }) => transcript.cursor?.replace(/:0$/, ':1'))
  expect(new Set(expected).size).toBe(3)
  publishNotes(bus, 1, 'x'.repeat(size))
  for (const stream of streams) await heard(stream, (t) => t.cursor?.endsWith(':1') === true)
  expect(streams.map(({ transcript }) => transcript.cursor)).toEqual(expected)
})

// Tested directly, since only a garbage collection shows what streams have released.
it('all groups of streams together share at most 32 MiB', () => {
  const encoding = { bytes: new Uint8Array(2 ** 16), lastId: undefined }
  const entries = Array.from({ length: 600 }, (_, n) => ({
    group: SharedEncodings.join(`group ${n % 2}`),
    event: {},
  }))
  onTestFinished(() => {
    for (const { group } of entries) group.leave({})
  })
  for (const { group, event } of entries) group.set(event, encoding)
  const shared = entries.filter(({ group, event }) => group.get(event))
  expect(shared.length * encoding.bytes.length).toBeLessThanOrEqual(32 * 2 ** 20)
  expect(shared).toContain(entries.at(-1))
})
