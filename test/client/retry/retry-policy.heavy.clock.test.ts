/** The rules that all clients share, after a connection that was healthy. */

import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { connectBus, connectSse } from '../../../src/client/index.ts'
import { createStore } from '../../../src/extensions/state/index.ts'
import { resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { snapshotText } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'
import { ticks } from '../../support/state/store.ts'

const URL = 'http://host/'
type Options = { fetch: () => Promise<Response>; notFoundGraceMs: number | undefined }

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
})
afterEach(() => {
  vi.useRealTimers()
})

async function drain(values: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of values);
}

describe.each<[string, (options: Options) => Promise<unknown>]>([
  ['connectBus', (options) => drain(connectBus(URL, options))],
  ['connectSse', (options) => drain(connectSse(URL, options))],
  ['resumingFetch', async (options) => (await resumingFetch(options)(URL)).text()],
  [
    'createStore',
    (options) =>
      new Promise((_, reject) => {
        const store = createStore(URL, { ...ticks, ...options })
        store.subscribe(() => store.error && reject(store.error))
      }),
  ],
])('%s', (_, read) => {
  /** Responds as listed after the first connection, and repeats the last entry. Returns when each retry came. */
  async function failWith(responses: ResponseInit[], notFoundGraceMs?: number) {
    const times: number[] = []
    const fetch = async () => {
      if (times.push(Date.now()) > 1)
        return new Response(null, responses[times.length - 2] ?? responses.at(-1))
      return new Response(snapshotText('e1:1', []), {
        headers: { 'content-type': 'text/event-stream', 'resumable-run': 'run1' },
      })
    }
    const status = read({ fetch, notFoundGraceMs }).catch((error) => error.status)
    await pass(100_000)
    return { status: await status, times: times.slice(1).map((time) => time - (times[1] as number)) }
  }

  test.each([400, 401, 403])('fails at once on %i', async (status) => {
    expect(await failWith([{ status }])).toEqual({ status, times: [0] })
  })

  test.each([429, 502, 503, 504])('retries %i after its Retry-After', async (status) => {
    expect(await failWith([{ status, headers: { 'retry-after': '40' } }, { status: 401 }])).toEqual({
      status: 401,
      times: [0, 40_000],
    })
  })

  test.each([
    [undefined, 10],
    [3000, 3],
    [0, 0],
  ])('with notFoundGraceMs %s, retries 404 for %i s', async (graceMs, seconds) => {
    const { status, times } = await failWith([{ status: 404 }], graceMs)
    expect([status, Math.floor((times.at(-1) as number) / 1000)]).toEqual([404, seconds])
  })
})
