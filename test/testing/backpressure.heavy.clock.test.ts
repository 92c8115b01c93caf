import { once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import compression from 'compression'
import express from 'express'
import * as fc from 'fast-check'
import Fastify from 'fastify'
import { Hono } from 'hono'
import Koa from 'koa'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Frame } from '../../src/index.ts'
import { serveChannels, serveSse } from '../../src/server/node/index.ts'
import { channelsResponse, sseResponse } from '../../src/server/web/index.ts'
import {
  disconnectsAt,
  type Factory,
  ignores,
  KINDS,
  loop,
  type Send,
  type Serve,
  type Sink,
  verdictOf,
  waits,
} from './backpressure-routes.ts'

const SMALL = { backpressure: { maxBufferedBytes: 100_000 } }
const BUFFER = { ...SMALL, path: 'backpressure:buffer' }
const NEVER_WAITED = /^mismatch: the route never waited/

const onTimer =
  (send: Send): Serve =>
  (bus) =>
  async (sink, cursor) => {
    const frames = bus.subscribe({ ...cursor })
    sink.events.on('close', () => frames.return())
    for await (const batch of frames.batches()) {
      for (const frame of batch) await send(sink, frame)
      await delay(250)
    }
  }

const fansOut =
  (send: Send): Serve =>
  (bus) => {
    const sinks = new Set<Sink>()
    void (async () => {
      for await (const batch of bus.subscribe({ maxQueued: 200 }).batches()) {
        for (const frame of batch) for (const sink of sinks) send(sink, frame)
        await delay(10)
      }
    })()
    return async (sink, cursor) => {
      const closed = once(
        sink.events.on('close', () => sinks.delete(sink)),
        'close',
      )
      for await (const frame of bus.subscribe({ ...cursor })) {
        if (frame.type === 'replay_complete') break
        sink.write(frame)
      }
      sinks.add(sink)
      await closed
    }
  }

const withUnreadSubscriptions =
  (send: Send): Serve =>
  (bus) => {
    const spies = [bus.subscribe({ onEvicted: 'resume' })]
    return (...client) => {
      spies[1] ??= bus.subscribe({ onEvicted: 'resume' })
      return loop(send)(bus)(...client)
    }
  }

describe.each(KINDS)('a %s route', (_, route) => {
  test.each([
    ['has a queue of 4', (send: Send) => loop(send, { maxQueued: 4 })],
    ['has a queue of 4,000 bytes', (send: Send) => loop(send, { maxQueuedBytes: 4000 })],
    ['writes every 250 ms', onTimer],
    ['fans out one subscription', fansOut],
    ['has subscriptions that belong to no client', withUnreadSubscriptions],
  ])(
    'that %s passes only with a limit',
    async (_, serve) => {
      expect(await verdictOf(route(serve(ignores)), BUFFER)).toMatch(NEVER_WAITED)
      expect(await verdictOf(route(serve(disconnectsAt(100_000))), BUFFER)).toBe('passed')
    },
    60_000,
  )

  test('may buffer 5,000,000 bytes by default', async () => {
    expect(await verdictOf(route(loop(disconnectsAt(5_000_000))), { backpressure: true })).toBe('passed')
    expect(await verdictOf(route(loop(disconnectsAt(8_000_000))), { backpressure: true })).toMatch(
      NEVER_WAITED,
    )
  }, 60_000)

  test('may drop events if it says so', async () => {
    let lastDeliveredId = 0
    const announces: Send = (sink, frame) => {
      if (frame.id === undefined || sink.buffered() > 100_000) return
      const data = { reason: 'ring_evicted', lastDeliveredId, earliestAvailableId: frame.id }
      if (frame.id > lastDeliveredId + 1) sink.write({ v: 1, type: 'state_resync_required', data } as Frame)
      sink.write(frame)
      lastDeliveredId = frame.id
    }
    expect(await verdictOf(route(loop(announces)), BUFFER)).toBe('passed')
  })

  test('must continue when the client reads again', async () => {
    const stops: Send = (sink, frame) => sink.write(frame) || once(sink.events, 'drained')
    expect(await verdictOf(route(loop(stops)), { ...BUFFER, timeout: 1500 })).toMatch(
      /^hung: the route did not continue/,
    )
  })

  test('must unsubscribe if the client leaves while it waits', async () => {
    const leaks: Serve = (bus) => async (sink, cursor) => {
      const frames = bus.subscribe({ ...cursor })
      let isWaiting = false
      sink.events.on('close', () => isWaiting || frames.return())
      for await (const frame of frames) {
        isWaiting = true
        await waits(sink, frame)
        isWaiting = false
      }
    }
    const parameters = { ...SMALL, timeout: 1500 }
    expect(await verdictOf(route(leaks), parameters)).toMatch(/^mismatch: the client has left/)
    expect(await verdictOf(route(withUnreadSubscriptions(waits)), parameters)).toBe('passed')
  })

  test('gets the same verdicts with fake timers', async () => {
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    expect(await verdictOf(route(loop(waits)), SMALL)).toBe('passed')
    expect(await verdictOf(route(loop(ignores)), SMALL)).toMatch(NEVER_WAITED)
  })

  test('gets the same verdicts with events that exceed the limit', async () => {
    const parameters = { ...BUFFER, events: fc.constant([{ type: 'page', data: 'x'.repeat(300_000) }]) }
    expect(await verdictOf(route(loop(waits)), parameters)).toBe('passed')
    expect(await verdictOf(route(loop(ignores)), parameters)).toMatch(NEVER_WAITED)
  })
})

test('warns once if too few of 300,000 events pass the filter', async () => {
  let lastId = 0
  const filter = ({ id }: { id: number }) => {
    lastId = Math.max(lastId, id)
    return id % 50_000 === 1
  }
  const events = fc.constant([{ type: 'tick', data: 1 }])
  const verdict = await verdictOf((bus) => (request) => sseResponse(bus, request, { filter }), {
    backpressure: true,
    filter,
    events,
  })
  expect(verdict).toMatch(/^.*could not test backpressure.*$/)
  expect(lastId).toBe(300_000)
}, 60_000)

const channelUrl = (cursor: unknown) =>
  `/events?${new URLSearchParams({ channels: JSON.stringify([['lobby', cursor ?? '']]) })}`

test.each(
  Object.entries<Factory>({
    Express: (bus) =>
      express()
        .use(compression())
        .get('/events', (req, res) => serveSse(bus, req, res)),
    Koa: (bus) =>
      new Koa()
        .use((context) => {
          context.respond = false
          void serveSse(bus, context.req, context.res)
        })
        .callback(),
    async Fastify(bus) {
      const app = Fastify().get('/events', (request, reply) => {
        reply.hijack()
        return serveSse(bus, request.raw, reply.raw, { headers: reply.getHeaders() })
      })
      await app.ready()
      return app.routing
    },
    Hono: (bus) => new Hono().get('/events', (context) => sseResponse(bus, context.req.raw)).fetch,
    serveChannels: (bus) => (req, res) => {
      req.url = channelUrl(req.headers['last-event-id'])
      return serveChannels(() => ({ bus }), req, res)
    },
    channelsResponse: (bus) => (request) =>
      channelsResponse(
        () => ({ bus }),
        new Request(`http://localhost${channelUrl(request.headers.get('last-event-id'))}`, request),
      ),
  }),
)('the route for %s passes', async (_, factory) => {
  expect(await verdictOf(factory, { backpressure: true })).toBe('passed')
})
