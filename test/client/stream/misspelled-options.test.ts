import { expect, onTestFinished, test, vi } from 'vitest'
import { connectBus, connectChannels, connectSse, createResyncGate } from '../../../src/client/index.ts'
import { createStore } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { sseResponse, sseTransport } from '../../../src/server/web/index.ts'

const URL = 'http://127.0.0.1/'
const signal = AbortSignal.abort()
const head = new Request(URL, { method: 'HEAD' })

test.each<[string, string, (options: object) => unknown]>([
  ['lastEventID', 'lastEventId', (options) => connectBus(URL, { signal, ...options })],
  ['header', 'headers', (options) => connectSse(URL, { signal, ...options })],
  [
    'retryms',
    'retryMs',
    (options) => connectChannels(URL, { signal, ...({ lastEventID: 1 } as object), ...options }),
  ],
  ['onresync', 'onResync', createResyncGate],
  ['lazzy', 'lazy', (options) => createStore(URL, { signal, initial: 0, reduce: () => 0, ...options })],
  ['onabort', 'onAbort', resumingFetch],
  ['snapshto', 'snapshot', (options) => sseResponse(new EventBus(), head, options)],
  ['heartbeat', 'heartbeatMs', (options) => sseTransport(head, options)],
])('%s gives one warning that suggests %s', (typo, intended, call) => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  const fetch = vi.spyOn(globalThis, 'fetch').mockRejectedValue(new TypeError('unexpected request'))
  onTestFinished(() => void vi.restoreAllMocks())
  call({ [typo]: 1, unrelated: 1 })
  call({ [typo]: 1 })
  expect(warn.mock.calls).toEqual([[expect.stringContaining(`"${intended}"`)]])
  expect(fetch).not.toHaveBeenCalled()
})
