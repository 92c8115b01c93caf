import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { parseCursor } from '../../src/wire/last-event-id/index.ts'
import { formatSseFrame } from '../../src/wire/sse/index.ts'
import { disconnectsAt, ignores, KINDS, loop, type Send, verdictOf, waits } from './backpressure-routes.ts'

const BUFFER = { backpressure: { maxBufferedBytes: 100_000 }, path: 'backpressure:buffer' }
const skips: Send = (sink, frame) => sink.buffered() > 50_000 || sink.write(frame)

describe.each(KINDS)('a %s route', (_, route) => {
  test.each([
    ['waits', waits, /^passed$/],
    ['disconnects at the limit', disconnectsAt(100_000), /^passed$/],
    ['ignores a full buffer', ignores, /^mismatch: the route never waited/],
    ['skips events', skips, /^silent_gap: the route skipped events/],
  ])('that %s', async (_, send, verdict) => {
    expect(await verdictOf(route(loop(send)), BUFFER)).toMatch(verdict)
  })

  test('that ignores a full buffer is not saved by an overflow of its queue', async () => {
    const events = fc.constant(
      [10_000, 10_000, 60_000].map((size) => ({ type: 'page', data: 'x'.repeat(size) })),
    )
    const factory = route(loop(ignores, { maxQueuedBytes: 65_536 }))
    expect(await verdictOf(factory, { ...BUFFER, events })).toMatch(/^mismatch: the route never waited/)
  })

  test.each([undefined, false])('may ignore a full buffer with backpressure: %s', async (backpressure) => {
    expect(await verdictOf(route(loop(ignores)), { backpressure })).toBe('passed')
  })
})

test('a route may limit socket.bufferSize', async () => {
  const verdict = await verdictOf(
    (bus) => async (req, res) => {
      const frames = bus.subscribe({ ...parseCursor(req.headers['last-event-id']), onEvicted: 'resume' })
      res.on('close', () => frames.return()).writeHead(200, { 'content-type': 'text/event-stream' })
      for await (const frame of frames) {
        if (req.socket.bufferSize > 100_000) res.destroy()
        else res.write(formatSseFrame(frame))
      }
      res.end()
    },
    BUFFER,
  )
  expect(verdict).toBe('passed')
})

test.each(
  [
    null,
    1,
    'yes',
    [],
    ...[0, -1, 1.5, '5', Number.NaN, Infinity].map((maxBufferedBytes) => ({ maxBufferedBytes })),
  ].map((value) => [value]),
)('backpressure: %o is invalid', async (backpressure) => {
  expect(await verdictOf(() => () => new Response(), { backpressure } as never)).toBe('invalid_argument')
})
