/** The shutdown signal of `untilLogout`, from docs/production/security.md. */

import { getEventListeners } from 'node:events'
import { PassThrough } from 'node:stream'
import { expect, test } from 'vitest'
import { endStreams, untilLogout } from '../../examples/recipes/express/logout.ts'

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

test("a logout ends its user's streams, with and without a shutdown signal", () => {
  const { signal } = new AbortController()
  const signals = [open('ann', signal), open('ann'), open('bob', signal)]
  endStreams('ann')
  expect(signals.map(({ aborted }) => aborted)).toEqual([true, true, false])
})
