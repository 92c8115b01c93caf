import { expect, onTestFinished, test } from 'vitest'
import { watchBus } from '../../src/client/index.ts'
import { controlText, cursorText, eventText, snapshotText } from '../support/client/server.ts'
import { useConsole } from '../support/console.ts'
import { ENDPOINT, REPLAYED, Script } from './scripted.ts'

const printed = useConsole()

const GAP = cursorText('e1:1') + controlText('state_resync_required', { reason: 'ring_evicted' })
const MESSAGE = 'resumable-bus: watchBus missed events, and has no onReset'

test.each([
  ['prints a gap without onReset', GAP, {}, [MESSAGE]],
  ['prints no gap with onReset', GAP, { onReset() {} }, []],
  ['prints nothing when it opens', cursorText('e1:4'), {}, []],
  ['prints nothing for a first snapshot', snapshotText('e1:4', {}), {}, []],
  ['prints nothing for a resume', REPLAYED, { lastEventId: 'e1:4' }, []],
])('watchBus %s', async (_, text, options, expected) => {
  const server = new Script()
  const ids: number[] = []
  onTestFinished(watchBus(ENDPOINT, { fetch: server.fetch, onEvent: ({ id }) => ids.push(id), ...options }))
  await server.send(text, eventText(5))
  expect([ids, printed]).toEqual([[5], expected])
})
