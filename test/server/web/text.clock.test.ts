/** What lets an existing route switch: plain text, a greeting, heartbeats as data, and the checks of `format`. */

import { createParser, type EventSourceMessage } from 'eventsource-parser'
import * as fc from 'fast-check'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { connectBus, connectSse, watchBus } from '../../../src/client/index.ts'
import { createStore } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { serveSse } from '../../../src/server/node/index.ts'
import { type SseStreamOptions, sseResponse } from '../../../src/server/web/index.ts'
import { formatSseFrame } from '../../../src/wire/sse/index.ts'
import { useConsole } from '../../support/console.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { runs } from '../../support/runs.ts'

const printed = useConsole()

function parse(text: string): EventSourceMessage[] {
  const messages: EventSourceMessage[] = []
  createParser({ onEvent: (message) => messages.push(message) }).feed(text)
  return messages.filter(({ event = '' }) => !/^(cursor|replay_complete|stream_ended)$/.test(event))
}

const ROUTES = {
  sseResponse: async (bus: EventBus, options: SseStreamOptions) =>
    sseResponse(bus, new Request('http://localhost/'), options).text(),
  async serveSse(bus: EventBus, options: SseStreamOptions) {
    const { req, res, socket } = fakeExchange()
    await serveSse(bus, req, res, options)
    return socket.received.text
  },
}

describe.each(Object.entries(ROUTES))('%s', (_, route) => {
  /** Replays the values, and stays open for one heartbeat. */
  async function read(values: unknown[], options: SseStreamOptions, bus = new EventBus({ epoch: 'e' })) {
    for (const data of values) bus.publish({ type: 'line', data })
    const text = route(bus, { ...(!options.snapshot && { from: 'earliest' }), ...options })
    await vi.advanceTimersByTimeAsync(9000)
    bus.end()
    return parse(await text)
  }

  it('sends any string as one message with the same text', () => {
    const tricky = fc.constantFrom(
      '\n',
      '\r',
      '\r\n',
      ' ',
      ':',
      'id: 9',
      'event: x',
      'data:',
      '\0',
      '\ufeff',
      '\u2028',
      '\ud800',
    )
    const texts = fc.string({ unit: fc.oneof(tricky, fc.string({ unit: 'binary' })) })
    return fc.assert(
      fc.asyncProperty(texts, async (text) => {
        const data = Buffer.from(text).toString().replace(/\r\n?/g, '\n')
        const options = {
          data: 'text',
          greeting: { event: 'hi', data: text },
          heartbeatEvent: { data: text },
        } as const
        expect(await read([text], options)).toEqual([{ event: 'hi', data }, { id: 'e:1', data }, { data }])
        const block = formatSseFrame({ id: 1, v: 1, type: 'line', data: text }, { data: 'text' })
        expect(parse(Buffer.from(block).toString())).toEqual([{ id: '1', data }])
      }),
      runs(100),
    )
  })

  it('sends anything else as JSON, and the same event as JSON on another route', async () => {
    const bus = new EventBus()
    const messages = await read(
      ['a', ['b']],
      { data: 'text', greeting: { data: { a: 1 } }, heartbeatEvent: { data: 0 } },
      bus,
    )
    expect(messages.map(({ data }) => data)).toEqual(['{"a":1}', 'a', '["b"]', '0'])
    expect(await read([], { data: 'payload' }, bus)).toMatchObject([{ data: '"a"' }, { data: '["b"]' }])
  })

  it.each(['greeting', 'heartbeatEvent'])('rejects a %s with a bad name or data', async (option) => {
    const names = [
      '',
      'a\nid: 1',
      'a\r',
      '\0',
      7,
      'cursor',
      'snapshot',
      'stream_ended',
      'ephemeral',
      'error',
      'open',
    ]
    for (const message of [
      ...names.map((event) => ({ event, data: '' })),
      { data: 1n },
      { data: Date.now },
      { event: 'ping' },
    ]) {
      await expect(route(new EventBus(), { [option]: message })).rejects.toMatchObject({
        code: 'invalid_argument',
      })
    }
  })

  it.each([
    ['', undefined, /without an ID.*formatSseFrame.*cursor: false/],
    ['', 'id', /without an ID/],
    ['id: undefined\n', undefined, /not a cursor/],
    ['id: 1\n', undefined, /without the epoch.*cursor: 'id'/],
    ['id: 1\n', 'id', undefined],
    ['', false, undefined],
    ['event: a\r\nid:e:1\r\n', undefined, undefined],
  ] as const)('with a format that writes %j and cursor %s, prints %s once', async (line, cursor, warning) => {
    const bus = new EventBus()
    for (let minute = 0; minute < 2; minute++) {
      const messages = await read(
        [1, 2],
        { cursor, format: ({ id }) => (id ? `${line}data: x\n\n` : undefined) },
        bus,
      )
      expect(messages).toHaveLength(2)
      await vi.advanceTimersByTimeAsync(61_000)
    }
    expect(printed).toEqual(warning ? [expect.stringMatching(warning)] : [])
  })

  it.each(['\n', '\r\n', '\r'])(
    'gives the ID of a snapshot to its last block, with lines that end in %j',
    async (end) => {
      const blocks = 'data: a\n\nevent: b\ndata: b\n\n: done\n\n'.replaceAll('\n', end)
      const messages = await read([], {
        snapshot: () => ({ data: 0, lastEventId: 0 }),
        format: ({ type }) => (type === 'snapshot' ? blocks : undefined),
      })
      expect(messages).toEqual([{ data: 'a' }, { id: 'e:0', event: 'b', data: 'b' }])
    },
  )
})

describe.each([false, true])('our clients (longPolling: %s)', (longPolling) => {
  it.each([{ data: 'hello' }, { data: '' }, { event: 'hi', data: '{text' }, { data: { type: 'ping' } }])(
    'ignore the greeting and heartbeat %j, except for connectSse',
    async (message) => {
      const bus = new EventBus()
      const stop = new AbortController()
      onTestFinished(() => stop.abort())
      const fetch = async (url: string | URL | Request, init?: RequestInit) =>
        sseResponse(bus, new Request(url, init), { greeting: message, heartbeatEvent: message })
      const [url, onError, onEvent] = ['http://localhost/', vi.fn(), vi.fn()]
      const options = { fetch, onError, longPolling, signal: stop.signal }
      const store = createStore(url, { ...options, lastEventId: 0, initial: 0, reduce: (count) => count + 1 })
      watchBus(url, { ...options, onEvent })
      const [frame, block] = [connectBus(url, options).next(), connectSse(url, options).next()]
      await vi.advanceTimersByTimeAsync(9000)
      bus.publish({ type: 'line' })
      await vi.advanceTimersByTimeAsync(1000)
      expect([(await frame).value?.id, onEvent.mock.calls.length, store.getSnapshot()]).toEqual([1, 1, 1])
      expect((await block).value?.event).toBe(message.event ?? 'message')
      expect(onError).not.toHaveBeenCalled()
    },
  )
})

it('a greeting named ping does not make a client expect heartbeats', async () => {
  const options = { greeting: { event: 'ping', data: {} }, heartbeatMs: 0 }
  const fetch = vi.fn(async (url, init) => sseResponse(new EventBus(), new Request(url, init), options))
  const stop = watchBus('http://localhost/', { fetch })
  await vi.advanceTimersByTimeAsync(120_000)
  stop()
  expect(fetch).toHaveBeenCalledOnce()
})
