import { describe, expect, it } from 'vitest'
import { serveSse } from '../../../src/server/node/index.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { type CloseInfo, fakeClock, makeBus, publishNotes } from '../../support/http/surfaces.ts'
import { settle, until, within } from '../../support/until.ts'

describe('a response that is about to end', () => {
  it('is not ended once more by an abort: nothing is written after its end, and the reason stays', async () => {
    const bus = makeBus()
    const controller = new AbortController()
    const closes: CloseInfo[] = []
    const { req, res, socket } = fakeExchange({ open: false })
    const done = serveSse(bus, req, res, {
      signal: controller.signal,
      onClose: (info) => closes.push(info),
    })
    socket.open()
    await until(() => socket.received.cursors.length > 0)
    socket.shut()
    publishNotes(bus, 1)
    bus.end()
    await until(() => res.writableEnded, 'the end of the response')
    controller.abort({ code: 'too_late', error: 'the response is ending' })
    await settle()
    expect(closes).toEqual([])
    socket.open()
    await within(done, 'serveSse to settle')
    expect(closes.map(({ reason }) => reason)).toEqual(['ended'])
    expect(socket.received.ids).toHaveLength(1)
    expect(socket.received.text).not.toContain('too_late')
  })
})

describe('a client that has several writes before it', () => {
  it('is not stuck while it takes one within each bound, and is once it takes none', async () => {
    const clock = fakeClock()
    const bus = makeBus()
    const closes: CloseInfo[] = []
    const { req, res, socket } = fakeExchange({ highWaterMark: 1_000_000 })
    const done = serveSse(bus, req, res, {
      stallTimeoutMs: 1000,
      heartbeatMs: 0,
      onClose: (info) => closes.push(info),
    })
    await until(() => socket.received.cursors.length > 0)
    socket.shut()
    for (let n = 0; n < 8; n++) {
      publishNotes(bus, 1)
      await settle(1)
    }
    for (let n = 0; n < 6; n++) {
      await clock.pass(900)
      expect(closes).toEqual([])
      expect(socket.takeOne()).toBe(true)
      await settle(1)
    }
    await clock.pass(1300)
    await within(done, 'serveSse to settle')
    expect(closes.map(({ reason }) => reason)).toEqual(['stalled'])
  })
})
