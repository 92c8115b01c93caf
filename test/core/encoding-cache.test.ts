import * as fc from 'fast-check'
import { describe, expect, it, vi } from 'vitest'
import { cacheOf, envelopeJson, payloadJson, sizeOf, stamp } from '../../src/core/payload/encoding-cache.ts'
import { type BusEvent, EventBus } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'

const stamped = <E extends object>(event: E): E => {
  stamp(event)
  return Object.freeze(event)
}

describe('what is kept with an event', () => {
  it('stays with that object, frozen or not', () => {
    const event = stamped({ id: 1, v: 1, type: 'a', data: 1 })
    expect(cacheOf(event)).toBe(cacheOf(event))
  })

  it('is not shared with a copy, nor with another event', () => {
    const event = stamped({ id: 1, v: 1, type: 'a', data: 1 })
    expect(cacheOf({ ...event })).not.toBe(cacheOf(event))
    expect(cacheOf(stamped({ ...event }))).not.toBe(cacheOf(event))
  })

  it('is a fresh record for an object that no bus made', () => {
    const foreign = { id: 1, v: 1, type: 'a', data: 1 }
    expect(cacheOf(foreign)).not.toBe(cacheOf(foreign))
    expect(envelopeJson(foreign)).toBe('{"id":1,"v":1,"type":"a","data":1}')
  })

  it('does not show: neither in keys nor in JSON', () => {
    const event = stamped({ id: 1, v: 1, type: 'a', data: 1 })
    envelopeJson(event)
    expect(Reflect.ownKeys(event)).toEqual(['id', 'v', 'type', 'data'])
    expect(JSON.stringify(event)).toBe('{"id":1,"v":1,"type":"a","data":1}')
  })
})

describe('the JSON of an event', () => {
  it('has the keys in the order of the envelope, whatever their order in the event', () => {
    const event = {
      zebra: 1,
      path: 'p',
      id: 7,
      data: { b: 1 },
      system: 's',
      _meta: {},
      v: 1,
      type: 'a',
      originatorClientId: 'c',
    }
    expect(envelopeJson(event)).toBe(
      '{"id":7,"v":1,"type":"a","data":{"b":1},"originatorClientId":"c","system":"s","path":"p","_meta":{},"zebra":1}',
    )
  })

  it('has no id for a control frame', () => {
    expect(envelopeJson({ v: 1, type: 'replay_complete', data: { replayedCount: 0 } })).toBe(
      '{"v":1,"type":"replay_complete","data":{"replayedCount":0}}',
    )
  })

  it.each([undefined, () => 1, Symbol('s'), { toJSON: () => undefined }])(
    'has data null where JSON gives nothing: %s',
    (data) => {
      expect(payloadJson({ type: 'a', data })).toBe('null')
      expect(envelopeJson({ id: 1, v: 1, type: 'a', data })).toBe('{"id":1,"v":1,"type":"a","data":null}')
    },
  )

  it('leaves out a further key for which JSON gives nothing', () => {
    expect(envelopeJson({ id: 1, v: 1, type: 'a', data: 1, fn: () => 1, gone: undefined, kept: 2 })).toBe(
      '{"id":1,"v":1,"type":"a","data":1,"kept":2}',
    )
  })

  it('is made once in both forms between them', () => {
    const toJSON = vi.fn(() => 'json')
    const event = stamped({ id: 1, v: 1, type: 'a', data: { toJSON } })
    for (let i = 0; i < 3; i++) {
      expect(payloadJson(event)).toBe('"json"')
      expect(envelopeJson(event)).toBe('{"id":1,"v":1,"type":"a","data":"json"}')
    }
    expect(toJSON).toHaveBeenCalledTimes(1)
  })

  it.each(['envelope', 'payload'] as const)(
    'is the same in both forms after it was sent as %s',
    async (data) => {
      const bus = new EventBus()
      const event = bus.publish({ type: 'é', data: { text: 'ü' }, traceId: 'ß' }) as BusEvent
      bus.end()
      await sseResponse(bus, new Request('http://localhost/'), { from: 'earliest', data }).text()
      const json = JSON.stringify(event)
      expect([envelopeJson(event), payloadJson(event)]).toEqual([json, '{"text":"ü"}'])
      expect(sizeOf(event)).toBe(Buffer.byteLength(json))
    },
  )

  it.each([
    ['long text with one wide character', `${'x'.repeat(5000)}…`, true],
    ['long Latin-1 text', 'é'.repeat(5000), false],
    ['long text of wide characters', '字'.repeat(5000), false],
    ['short text', 'wait…', false],
  ])('reaches a later client intact, and is kept once, in the smaller form: %s', async (_, text, isUtf8) => {
    const bus = new EventBus()
    const toJSON = vi.fn(() => text)
    const event = bus.publish({ type: 'a', data: { toJSON } }) as BusEvent
    const expected = { envelope: { ...event, data: text }, payload: text }
    bus.end()
    for (const data of ['envelope', 'payload'] as const) {
      const response = sseResponse(bus, new Request('http://localhost/'), { from: 'earliest', data })
      expect(await response.text()).toContain(`data: ${JSON.stringify(expected[data])}\n`)
    }
    expect(toJSON).toHaveBeenCalledOnce()
    const { data, dataAsUtf8 } = cacheOf(event)
    expect([data !== undefined, dataAsUtf8 !== undefined]).toEqual([!isUtf8, isUtf8])
  })

  it("calls no toJSON that is a key of the publisher's own", () => {
    const event = { id: 1, v: 1, type: 'a', data: 1, toJSON: () => 'mine' }
    expect(JSON.parse(envelopeJson(event))).toEqual({ id: 1, v: 1, type: 'a', data: 1 })
  })

  it('throws what JSON throws', () => {
    expect(() => envelopeJson({ id: 1, v: 1, type: 'a', data: 1n })).toThrow(TypeError)
    expect(() => payloadJson({ type: 'a', data: { n: 1n } })).toThrow(TypeError)
  })

  it(
    'is what JSON.stringify gives, for any event',
    async () => {
      await fc.assert(
        fc.property(
          fc.string({ unit: 'binary', minLength: 1 }),
          fc.jsonValue(),
          fc.dictionary(fc.string({ unit: 'grapheme' }), fc.jsonValue()),
          (type, data, extra) => {
            const { id: _id, v: _v, type: _type, data: _data, toJSON: _toJSON, ...rest } = extra
            const event = { id: 5, v: 1, type, data, ...rest }
            expect(JSON.parse(envelopeJson(event))).toEqual(JSON.parse(JSON.stringify(event)))
          },
        ),
        runs(200),
      )
    },
    PROPERTY_TIMEOUT,
  )
})
