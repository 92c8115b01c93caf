import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { connectBus, connectChannels } from '../../src/client/index.ts'
import { createProjection } from '../../src/extensions/state/index.ts'
import type { EventBus } from '../../src/index.ts'
import { type SseStreamOptions, sseResponse } from '../../src/server/web/index.ts'
import { checkConsumer, checkEndpoint } from '../../src/testing/index.ts'
import { type Cursor, parseCursor } from '../../src/wire/last-event-id/index.ts'
import { formatSseFrame } from '../../src/wire/sse/index.ts'

const ADDRESS = 'http://localhost/events'
const quick = { seed: 1, numRuns: 10, timeout: 10_000, endOnFailure: true }
const numbers = {
  events: fc.array(fc.record({ type: fc.constant('number'), data: fc.nat() })),
  expected: (events: readonly { data: unknown }[]) => events.map(({ data }) => data),
}
const list = {
  initial: [] as unknown[],
  reduce: (items: unknown[], { data }: { data: unknown }) => [...items, data],
}

type Open = (fetch: typeof globalThis.fetch, lastEventId?: string | number) => ReturnType<typeof connectBus>
const channel =
  (method: 'GET' | 'POST'): Open =>
  (fetch, lastEventId) =>
    connectBus(connectChannels(ADDRESS, { fetch, method, retryMs: 1 }).channel('room'), { lastEventId })

describe.each<[string, Open]>([
  ['a stream', (fetch, lastEventId) => connectBus(ADDRESS, { fetch, lastEventId, retryMs: 1 })],
  [
    'a stream that posts pairs',
    (fetch, lastEventId) => connectBus(ADDRESS, { fetch, lastEventId, retryMs: 1, body: '[["user","hi"]]' }),
  ],
  ['a channel', channel('GET')],
  ['a channel over POST', channel('POST')],
])('a consumer of %s', (_, open) => {
  /** Restarts after each event. */
  const worker = (saves: 'cursor' | 'id') => async (fetch: typeof globalThis.fetch) => {
    const items: unknown[] = []
    let saved: string | number | undefined = 0
    for (let count = -1; count < items.length;) {
      count = items.length
      const stream = open(fetch, saved)
      for await (const { id, data } of stream) {
        if (id === undefined) continue
        items.push(data)
        saved = saves === 'id' ? id : stream.cursor
        break
      }
    }
    return items
  }

  test('may restart after each event', () =>
    checkConsumer({ ...numbers, consume: worker('cursor'), strict: true }, quick))

  test('that drops the epoch fails only with strict, and with every seed', async () => {
    const subject = { ...numbers, consume: worker('id') }
    await checkConsumer(subject, quick)
    for (let seed = 1; seed <= 10; seed++) {
      await expect(
        checkConsumer({ ...subject, strict: true }, { ...quick, seed, numRuns: 1 }),
      ).rejects.toThrow(/restart the server.*keep its epoch/s)
    }
  })

  test('must replace its state with the snapshot of a new bus', async () => {
    const subject = (keeps: boolean) => ({
      ...numbers,
      streamOptions: (bus: EventBus) => ({ snapshot: createProjection(bus, list) }),
      async consume(fetch: typeof globalThis.fetch) {
        let items: unknown[] = []
        for await (const { type, data } of open(fetch)) {
          if (type === 'snapshot') items = [...(keeps ? items : []), ...(data as unknown[])]
          else if (type === 'number') items.push(data)
        }
        return items
      },
    })
    await checkConsumer({ ...subject(false), strict: true }, quick)
    await checkConsumer(subject(true), quick)
    await expect(checkConsumer({ ...subject(true), strict: true }, quick)).rejects.toMatchObject({
      code: 'mismatch',
    })
  })

  test('may reload its state after a gap or a restart', () =>
    checkConsumer(
      {
        ...numbers,
        strict: true,
        overflow: true,
        respond: ({ url }, published) =>
          url.endsWith('/items') ? Response.json(numbers.expected(published)) : undefined,
        async consume(fetch) {
          let items: unknown[] = []
          for await (const { id = 0, type, data } of open(fetch)) {
            if (type === 'state_resync_required') items = (await (await fetch('/items')).json()) as unknown[]
            else if (id > items.length) items.push(data)
          }
          return items
        },
      },
      quick,
    ))
})

describe('the restarts of a strict checkEndpoint', () => {
  const PATHS = ['strict:restart', 'strict:restart-empty', 'strict:restart-same-id', 'strict:new-epoch']
  const dropsCursorIf =
    (drops: (bus: EventBus, cursor: Cursor) => boolean) => (bus: EventBus) => (request: Request) => {
      const cursor = parseCursor(request.headers.get('last-event-id'))
      if (cursor && drops(bus, cursor)) request.headers.delete('last-event-id')
      return sseResponse(bus, request)
    }
  const repeatsEpoch = (bus: EventBus) => (request: Request) => {
    const epoch = parseCursor(request.headers.get('last-event-id'))?.epoch ?? bus.epoch
    const options: SseStreamOptions = {
      cursorBlocks: false,
      format: (frame) => formatSseFrame(frame, { epoch }),
    }
    return sseResponse(bus, request, options)
  }

  test.each([
    ['keeps every cursor', [], dropsCursorIf(() => false)],
    [
      'drops the cursor on an empty bus',
      ['strict:restart-empty'],
      dropsCursorIf((bus) => bus.lastEventId === 0),
    ],
    [
      'drops a cursor that looks current',
      ['strict:restart-same-id'],
      dropsCursorIf((bus, { id }) => id === bus.lastEventId),
    ],
    ["repeats the request's epoch", ['strict:new-epoch'], repeatsEpoch],
  ])('a route that %s fails %j', async (_, expected, route) => {
    const failed: string[] = []
    for (const path of PATHS)
      await checkEndpoint(route, { ...quick, strict: true, path }).catch((error) => failed.push(error.path))
    expect(failed).toEqual(expected)
  })
})
