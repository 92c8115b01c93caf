import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import * as z from 'zod'
import type { StandardSchema } from '../../src/index.ts'
import { ResumableSession } from '../../src/server/session/index.ts'
import { FakeTransport } from '../support/session/transport.ts'
import { until } from '../support/until.ts'
import { beforeNext, nextFrame, Reports, type World } from './world.ts'

/** Each turns `{ items: ['7'] }` into `{ items: [7] }`, so its output is not a valid input. */
const LIBRARIES: Record<string, StandardSchema> = {
  zod: z.object({ items: z.array(z.string().transform(Number)) }),
  Valibot: v.object({ items: v.array(v.pipe(v.string(), v.transform(Number))) }),
  ArkType: type({ items: 'string.integer.parse[]' }),
}

const fail = () => {
  throw new Error('broken')
}

export function schemas({ open }: World): void {
  describe.each(Object.entries(LIBRARIES))('of %s', (_, counted) => {
    it('publish their output, which no reader validates again', async () => {
      const { bus, another } = await open({ schemas: { counted } })
      const reader = (await another?.()) ?? bus
      const ephemeral: unknown[] = []
      const live = reader.subscribe({ onEphemeral: ({ data }) => ephemeral.push(data) })
      const input = { type: 'counted', data: { items: ['7'] }, traceId: 'a' }
      const event = { id: 1, v: 1, type: 'counted', data: { items: [7] }, traceId: 'a' }
      expect(await bus.publish(input)).toEqual(event)
      expect(await nextFrame(live)).toEqual(event)
      expect(await nextFrame(reader.subscribe({ lastEventId: 0 }))).toEqual(event)
      bus.publishEphemeral(input)
      await until(() => ephemeral.length > 0)
      expect([ephemeral, input.data]).toEqual([[{ items: [7] }], { items: ['7'] }])
    })

    it.each(['publish', 'publishEphemeral'] as const)(
      'make %s reject invalid data, with plain issues',
      async (method) => {
        const reports = new Reports()
        const { bus } = await open({ schemas: { counted, sentinel: z.void() }, ...reports })
        const subscription = bus.subscribe({ onEphemeral: fail })
        expect(
          await bus[method]({ type: 'counted', data: { items: ['7', null], secret: 1 } }),
        ).toBeUndefined()
        expect(await reports.first('event_rejected')).toStrictEqual([
          {
            type: 'event_rejected',
            reason: 'invalid_input',
            eventType: 'counted',
            issues: [{ message: expect.any(String), path: ['items', 1] }],
          },
        ])
        expect(await beforeNext(bus, subscription)).toEqual([])
        expect([bus.lastEventId, bus.stats().rejected, reports.types]).toEqual([1, 1, ['event_rejected']])
      },
    )

    it('report at most 100 issues', async () => {
      const reports = new Reports()
      const { bus } = await open({ schemas: { counted }, ...reports })
      await bus.publish({ type: 'counted', data: { items: Array(500).fill(null) } })
      expect((await reports.first('event_rejected'))[0]?.issues).toHaveLength(100)
    })
  })

  it.each([
    ['other', 'invalid_type', /does not list/],
    ['constructor', 'invalid_type', /does not list/],
    ['__proto__', 'invalid_type', /does not list/],
    ['async', 'invalid_input', /asynchronous/],
    ['rejecting', 'invalid_input', /asynchronous/],
    ['throwing', 'invalid_input', /threw: broken/],
  ])('reject the type %s as %s', async (type, reason, message) => {
    const reports = new Reports()
    const schemas = {
      async: v.pipeAsync(
        v.string(),
        v.checkAsync(async () => true),
      ),
      rejecting: z
        .string()
        .refine(async () => true)
        .transform(fail),
      throwing: v.pipe(v.string(), v.transform(fail)),
    }
    const { bus } = await open({ schemas, ...reports })
    expect(await bus.publish({ type, data: 'a' })).toBeUndefined()
    expect(bus.publishEphemeral({ type, data: 'a' })).toBeUndefined()
    const report = {
      reason,
      eventType: type,
      issues: [{ message: expect.stringMatching(message), path: [] }],
    }
    expect(await reports.first('event_rejected', 2)).toMatchObject([report, report])
  })

  it('truncate messages and keys that quote the data', async () => {
    const reports = new Reports()
    const { bus } = await open({ schemas: { scores: v.record(v.string(), v.number()) }, ...reports })
    await bus.publish({ type: 'scores', data: { ['k'.repeat(9000)]: 'v'.repeat(9000) } })
    const [issue] = (await reports.first('event_rejected'))[0]?.issues ?? []
    expect([issue?.message.length, issue?.path]).toEqual([500, ['k'.repeat(500)]])
  })

  it('let a session confirm its replies, but nobody else publish its type', async () => {
    const { bus } = await open({ schemas: { said: z.string() } })
    const subscription = bus.subscribe()
    const session = new ResumableSession({ id: 'a', bus })
    session.attach(new FakeTransport())
    session.reply('reply')
    const fence = await nextFrame(subscription)
    session.close()
    expect(await bus.publish(JSON.parse(JSON.stringify(fence)))).toBeUndefined()
    expect(bus.stats()).toMatchObject({ published: 1, rejected: 1 })
  })

  it('have their output measured, not their input', async () => {
    const reports = new Reports()
    const schemas = { fromBig: z.bigint().transform(String), toBig: z.string().transform(BigInt) }
    const { bus } = await open({ schemas, maxRingBytes: 10_000, ...reports })
    expect(await bus.publish({ type: 'fromBig', data: 7n })).toMatchObject({ data: '7' })
    expect(await bus.publish({ type: 'toBig', data: '7' })).toBeUndefined()
    expect(await reports.first('event_rejected')).toMatchObject([{ reason: 'not_serialisable' }])
  })

  it.each([
    ['null', null],
    ['empty', {}],
    ['a Map', new Map([['a', z.string()]])],
    ['a list', [z.string()]],
    ['one schema', z.object({ a: z.string() })],
    ['no schemas', { a: { text: z.string() } }],
    ['for a reserved type', { snapshot: z.string() }],
  ])('are refused if they are %s', async (_, schemas) => {
    await expect(open({ schemas: schemas as never })).rejects.toMatchObject({
      code: 'invalid_argument',
      message: expect.stringMatching(/^schemas/),
    })
  })
}
