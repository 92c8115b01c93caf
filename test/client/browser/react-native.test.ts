import { runInNewContext } from 'node:vm'
import { build } from 'esbuild'
import { expect, test } from 'vitest'
import type { createStore } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { resumable, type resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { fetchWire, type RequestFate } from '../../support/fetch/wire.ts'

const URL = 'http://host/'

/** Like React Native's, its signal has no `reason` and no `throwIfAborted`. */
class BareAbortController {
  readonly signal = Object.assign(new EventTarget(), { aborted: false })
  abort(): void {
    if (this.signal.aborted) return
    this.signal.aborted = true
    this.signal.dispatchEvent(new Event('abort'))
  }
}

/** Like React Native's, it has no `body`. */
class StreamlessResponse {
  constructor(_body: unknown, init: ResponseInit) {
    Object.assign(this, init)
  }
}

const { outputFiles } = await build({
  stdin: {
    contents:
      "export { resumingFetch } from './src/integrations/fetch/index.ts'; export { createStore } from './src/extensions/state/index.ts'",
    resolveDir: process.cwd(),
  },
  bundle: true,
  write: false,
  globalName: 'clients',
})

function appWith(send: typeof fetch): {
  resumingFetch: typeof resumingFetch
  createStore: typeof createStore
} {
  return runInNewContext(`${outputFiles[0]?.text}; clients`, {
    ...{ Headers, Request, ReadableStream, TextEncoder, TextDecoder },
    ...{ URL: globalThis.URL, URLSearchParams, FormData },
    ...{ performance, setTimeout, clearTimeout, queueMicrotask },
    AbortController: BareAbortController,
    Response: StreamlessResponse,
    FinalizationRegistry: undefined,
    fetch: (url: string, init: RequestInit) => send(url, { ...init, signal: null }),
  })
}

test('a response resumes, and can be cloned and parsed', async () => {
  const fates: RequestFate[] = [{ cutAt: 3 }]
  const { fetch } = fetchWire(
    resumable(() => Response.json('再開')),
    () => fates.shift() ?? {},
  )
  const response = await appWith(fetch).resumingFetch()(URL, { method: 'POST' })
  expect([await response.clone().text(), await response.json()]).toEqual(['"再開"', '再開'])
})

test('the end mark is removed even if fetch does not stream', async () => {
  const { fetch } = fetchWire(resumable(() => new Response('whole')))
  const app = appWith(async (url, init) =>
    Object.defineProperty(await fetch(url, init), 'body', { value: undefined }),
  )
  expect(await (await app.resumingFetch()(URL, { method: 'POST' })).text()).toBe('whole')
})

test('an abort without a reason is an AbortError', async () => {
  const { fetch } = fetchWire(resumable(() => new Response(new ReadableStream())))
  const abort = new BareAbortController()
  const response = await appWith(fetch).resumingFetch()(URL, {
    method: 'POST',
    signal: abort.signal as AbortSignal,
  })
  abort.abort()
  await expect(response.text()).rejects.toMatchObject({ name: 'AbortError' })
})

test('a store goes live', async () => {
  const { fetch } = fetchWire((request) =>
    sseResponse(new EventBus(), request, { snapshot: () => ({ data: 7, lastEventId: 0 }) }),
  )
  const store = appWith(fetch).createStore(URL, { initial: 0, reduce: (state) => state })
  await store.ready
  expect(store.getSnapshot()).toBe(7)
  store.close()
})
