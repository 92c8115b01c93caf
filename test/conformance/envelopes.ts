import { expect, it } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import type { BusEvent, PublishInput } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { formatSseFrame } from '../../src/wire/sse/index.ts'
import { nested, nestedJson } from '../support/bus/nested.ts'
import { Row, SHOWN } from '../support/bus/row.ts'
import { nextFrame, publishEvent, type World } from './world.ts'

export function envelopes({ open }: World): void {
  /** The event as its publisher, a live subscriber and a resumed one have it. */
  async function seen(input: PublishInput) {
    const { bus } = await open()
    const live = bus.subscribe()
    const published = await publishEvent(bus, input)
    return {
      published,
      live: await nextFrame(live),
      replayed: await nextFrame(bus.subscribe({ lastEventId: 0 })),
    }
  }

  /** All three have that very envelope, with its keys in that order, frozen. */
  async function expectEnvelope(input: PublishInput, envelope: object) {
    for (const event of Object.values(await seen(input))) {
      expect(event).toEqual(envelope)
      expect(Object.keys(event ?? {})).toEqual(Object.keys(envelope))
      expect(Object.isFrozen(event)).toBe(true)
    }
  }

  it('takes the other members of an instance from its toJSON, but not those of a plain object', async () => {
    await expectEnvelope(new Row(), { id: 1, ...SHOWN })
    const { bus } = await open()
    expect(await bus.publishEphemeral?.(new Row())).toEqual(SHOWN)
    expect(await bus.publish({ type: 'plain', path: 'own', toJSON: () => ({}) })).toMatchObject({
      path: 'own',
    })
  })

  it('have an id, the schema version, the type and the data', () =>
    expectEnvelope(
      { type: 'greeting', data: { text: 'hé😀' } },
      {
        id: 1,
        v: 1,
        type: 'greeting',
        data: { text: 'hé😀' },
      },
    ))

  it.each<[string, PublishInput]>([
    ['lone surrogates', { type: 'a\ud800', data: { '\udc00': '\ud800' }, path: '\udfff' }],
    ['control characters', { type: ' a\u2028"\\', data: '\0\r\n\ufeff', 'a\0': 1 }],
    ['a long type', { type: 'a'.repeat(200_000), data: 1 }],
    ['toJSON', { type: 'a', data: { toJSON: () => [1] } }],
    ['512 levels of nesting', { type: 'a', data: nested(512), extra: nested(512) }],
  ])('survive storage and UTF-8 with %s', async (_, input) => {
    const { replayed } = await seen(input)
    const block = await new Response(formatSseFrame(replayed as BusEvent)).text()
    expect(block.split('\ndata: ')[1]).toBe(`${JSON.stringify({ id: 1, v: 1, ...input })}\n\n`)
  })

  it('are refused beyond 512 levels of nesting by a bus that serialises them', async () => {
    const { bus } = await open({ maxRingBytes: 1_000_000 })
    for (const value of [nested(513), nested(100_000), { toJSON: () => nested(513) }]) {
      expect(await bus.publish({ type: 'a', data: value })).toBeUndefined()
      expect(await bus.publish({ type: 'a', extra: value })).toBeUndefined()
    }
    expect(bus.stats()).toMatchObject({ rejected: 6, lastEventId: 0 })
  })

  it('never keep a new client from the state, however deeply they are nested', async () => {
    const { bus } = await open()
    const snapshot = createProjection<unknown[]>(bus, {
      initial: [],
      reduce: (list, { data }) => [...list, data],
      load: () => null,
    })
    await snapshot.ready
    for (const depth of [3900, 512, 513, 100_000]) await bus.publish({ type: 'a', data: nested(depth) })
    await bus.end()
    const response = sseResponse(bus, new Request('http://localhost/'), { snapshot })
    expect(await response.text()).toContain(`"type":"snapshot","data":[${nestedJson(512)}]}`)
  })

  it('have the named keys in their order, and any further key after them', () =>
    expectEnvelope(
      {
        zebra: [1, null],
        _meta: { trace: 'x' },
        path: 'p',
        apple: { deep: true },
        data: 0,
        system: 's',
        originatorClientId: 'c',
        type: 'a',
      },
      {
        id: 1,
        v: 1,
        type: 'a',
        data: 0,
        originatorClientId: 'c',
        system: 's',
        path: 'p',
        _meta: { trace: 'x' },
        zebra: [1, null],
        apple: { deep: true },
      },
    ))

  it('have no key whose value is undefined', () =>
    expectEnvelope(
      {
        type: 'a',
        data: 1,
        originatorClientId: undefined,
        system: undefined,
        path: undefined,
        _meta: undefined,
        x: undefined,
      },
      { id: 1, v: 1, type: 'a', data: 1 },
    ))

  it('keep keys whose value is null, false, zero or empty', () =>
    expectEnvelope(
      { type: 'a', data: null, none: null, no: false, zero: 0, empty: '' },
      { id: 1, v: 1, type: 'a', data: null, none: null, no: false, zero: 0, empty: '' },
    ))

  it('have their own id and version, whatever the publisher claims', () =>
    expectEnvelope({ type: 'a', data: 1, id: 77, v: 9 }, { id: 1, v: 1, type: 'a', data: 1 }))

  it('keep keys named like members of objects', () =>
    expectEnvelope(
      { type: 'a', data: 1, constructor: 'c', toString: 's', valueOf: 'v' },
      {
        id: 1,
        v: 1,
        type: 'a',
        data: 1,
        constructor: 'c',
        toString: 's',
        valueOf: 'v',
      },
    ))

  it('take a key named __proto__ for an ordinary key', async () => {
    const input = JSON.parse('{"type":"a","data":{"__proto__":1},"__proto__":{"polluted":true}}')
    for (const event of Object.values(await seen(input))) {
      expect(Object.getPrototypeOf(event)).toBe(Object.prototype)
      expect((event as { polluted?: unknown }).polluted).toBeUndefined()
      expect(Object.getOwnPropertyDescriptor(event, '__proto__')?.value).toEqual({ polluted: true })
      expect(Object.keys(event?.data as object)).toEqual(['__proto__'])
    }
    expect(({} as { polluted?: unknown }).polluted).toBeUndefined()
  })

  it.each(['__proto__', 'constructor', 'größe 😀', 'a.b', ' '])('may be of type %j', (type) =>
    expectEnvelope({ type, data: 1 }, { id: 1, v: 1, type, data: 1 }),
  )

  it('may come without data', async () => {
    for (const event of Object.values(await seen({ type: 'done' }))) {
      expect(event).toMatchObject({ id: 1, v: 1, type: 'done' })
      expect(event?.data ?? null).toBeNull()
    }
  })

  it('do not follow what the publisher does to its input afterwards', async () => {
    const { bus } = await open()
    const subscription = bus.subscribe()
    const input: PublishInput = { type: 'a', data: 1 }
    const published = bus.publish(input)
    Object.assign(input, { type: 'b', data: 2, extra: 3 })
    const envelope = { id: 1, v: 1, type: 'a', data: 1 }
    expect(await published).toEqual(envelope)
    expect(await nextFrame(subscription)).toEqual(envelope)
  })
}
