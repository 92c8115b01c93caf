import type { RequestListener } from 'node:http'
import * as library from '@microsoft/fetch-event-source'
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import { EventBus, type Frame } from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { serve } from '../support/http/server.ts'
import { until } from '../support/until.ts'

type Read = (url: string, onFrame: (frame: Frame) => void) => { done: Promise<void>; close?(): void }

const readEvents: Read = (url, onFrame) => {
  const stream = connectBus(url, { maxRetryMs: 1 })
  async function read() {
    for await (const frame of stream) onFrame(frame)
  }
  return { done: read(), close: () => stream.close() }
}

const readWithDefaults: Read = (url, onFrame) => ({
  done: library.fetchEventSource(url, { onmessage: ({ data }) => data && onFrame(JSON.parse(data)) }),
})

beforeEach(() => {
  // The library expects a page. This one skips the delay before a retry.
  vi.stubGlobal('window', { fetch, clearTimeout, setTimeout: (retry: () => void) => setTimeout(retry) })
  vi.stubGlobal('document', new EventTarget())
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => {
    vi.unstubAllGlobals()
    warn.mockRestore()
  })
})

function busWithOneEvent(): EventBus {
  const bus = new EventBus()
  bus.publish({ type: 'tick' })
  return bus
}

/** Responds to the first request with `first`. Later requests find a second event and the end of the bus. */
async function start(read: Read, bus: EventBus, first: RequestListener, path = '/?lastEventId=0') {
  let requests = 0
  const server = await serve((req, res) => {
    if (requests++ === 0) return first(req, res)
    bus.publish({ type: 'tick' })
    bus.end()
    return serveSse(bus, req, res)
  })
  const ids: number[] = []
  const reader = read(server.url(path), ({ id }) => id && ids.push(id))
  onTestFinished(() => reader.close?.())
  return { ...reader, server, ids }
}

describe.each([
  { name: 'connectBus gets the next event', read: readEvents, expected: [1, 2] },
  { name: 'the library alone silently misses the next event', read: readWithDefaults, expected: [1] },
])('$name', ({ read, expected }) => {
  test('after a shutdown', async () => {
    const bus = busWithOneEvent()
    const shutdown = new AbortController()
    const { done, ids } = await start(read, bus, (req, res) =>
      serveSse(bus, req, res, { signal: shutdown.signal }),
    )
    await until(() => ids.length > 0)
    shutdown.abort()
    await done
    expect(ids).toEqual(expected)
  })

  test('after maxDurationMs', async () => {
    const bus = busWithOneEvent()
    const { done, ids } = await start(read, bus, (req, res) =>
      serveSse(bus, req, res, { maxDurationMs: 1000 }),
    )
    await done
    expect(ids).toEqual(expected)
  })

  test('after a disconnect in the middle of that event', async () => {
    const bus = busWithOneEvent()
    const { done, ids, server } = await start(read, bus, (_, res) => {
      bus.publish({ type: 'tick' })
      res.writeHead(200, { 'content-type': 'text/event-stream' })
      res.write(`id: ${bus.epoch}:1\ndata: {"id":1,"v":1,"type":"tick"}\n\nid: ${bus.epoch}:2\ndata: {"i`)
    })
    await until(() => ids.length > 0)
    server.exchanges[0]?.res.destroy()
    await done
    expect(ids).toEqual([...expected, 3])
  })
})
