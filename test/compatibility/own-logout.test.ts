/** A program that has its own copy of the recipe `logout.ts` of c2179a56. */

import { getEventListeners } from 'node:events'
import { PassThrough } from 'node:stream'
import { expect, test } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { endStreams, untilLogout } from './recipes/logout.ts'

const open = (id: string, shutdown?: AbortSignal) =>
  untilLogout({ user: { id } }, new PassThrough(), shutdown)

test('a shutdown ends only the streams that were given its signal, through one listener', () => {
  const [stop, otherStop] = [new AbortController(), new AbortController()]
  const signals = [
    open('ann', stop.signal),
    open('bob', stop.signal),
    open('ann'),
    open('ann', otherStop.signal),
  ]
  expect(getEventListeners(stop.signal, 'abort')).toHaveLength(1)
  stop.abort('deploy')
  signals.push(open('ann', stop.signal))
  expect(signals.map(({ reason }) => reason)).toEqual(['deploy', 'deploy', undefined, undefined, 'deploy'])
})

test("a logout ends its user's streams, with and without a shutdown signal", async () => {
  const bus = new EventBus()
  const { signal } = new AbortController()
  const bodies = [open('ann', signal), open('ann'), open('bob', signal)].map((signal) =>
    sseResponse(bus, new Request('http://app/'), { maxDurationMs: 60_000, signal }).text(),
  )
  endStreams('ann')
  bus.publish({ type: 'said', data: 'later' })
  bus.end()
  expect((await Promise.all(bodies)).map((text) => text.includes('later'))).toEqual([false, false, true])
})
