/** The hook of docs/integrations/react-native.md, as printed, where there is no `online` event. */

import { expect, onTestFinished, test, vi } from 'vitest'
import * as client from '../../src/client/index.ts'
import { EventBus } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { faultyFetch } from '../../src/testing/index.ts'
import { passWithTurns } from '../support/clock.ts'
import { fakeClock } from '../support/http/surfaces.ts'
import { importPrinted } from '../support/manual/printed.ts'

test.each([50, 65, 80])('the hook is current within 5 s of the end of an outage of %i s', async (seconds) => {
  fakeClock()
  const bus = new EventBus()
  const network = new AbortController()
  let isOffline = false
  const fetch = faultyFetch((request) => {
    if (isOffline) throw new TypeError('Network request failed')
    if (request.url.endsWith('/headline')) return new Response('loaded')
    return sseResponse(bus, request, { signal: network.signal.aborted ? undefined : network.signal })
  })
  vi.stubGlobal('fetch', fetch)
  onTestFinished(() => void vi.unstubAllGlobals())
  const shown: string[] = []
  const react = {
    useState: () => [undefined, (headline: string) => shown.push(headline)],
    useEffect: (effect: () => () => void) => onTestFinished(effect()),
  }
  const modules = { react, 'resumable-bus/client': client }
  importPrinted<{ useHeadline(): void }>(
    'integrations/react-native.md',
    'use-headline.ts',
    modules,
  ).useHeadline()
  await passWithTurns(2000)

  isOffline = true
  network.abort()
  await passWithTurns(seconds * 1000)
  bus.publish({ type: 'news', data: 'missed' })
  isOffline = false
  await passWithTurns(5000)
  expect(shown).toEqual(['loaded', 'missed'])
})
