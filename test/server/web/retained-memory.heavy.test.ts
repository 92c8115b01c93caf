import { randomBytes } from 'node:crypto'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { BusRegistry, EventBus, type Frame } from '../../../src/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { formatSseFrame } from '../../../src/wire/sse/index.ts'
import { collect } from '../../support/garbage.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'

/** Reads the events of an ended bus as an SSE client does, and discards them. */
async function serve(bus: EventBus, options: Parameters<typeof sseResponse>[2] = {}): Promise<void> {
  const response = sseResponse(bus, new Request('http://localhost/'), { from: 'earliest', ...options })
  await response.body?.pipeTo(new WritableStream())
}

async function usedMemory(): Promise<number> {
  await collect()
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

describe('an event that was sent over SSE', () => {
  it.each([
    ['without limits', () => new EventBus()],
    ['with maxRingBytes', () => new EventBus({ maxRingBytes: 2 ** 30 })],
    ['with maxTotalBytes', () => new BusRegistry({ maxTotalBytes: 2 ** 30, idleMs: 0 }).get('a')],
  ])('holds its object and one encoding, %s', async (_name, create) => {
    const [count, bytes] = [200, 100_000]
    const bus = create()
    const before = await usedMemory()
    for (let n = 0; n < count; n++) bus.publish({ type: 'x', data: randomBytes(bytes / 2).toString('hex') })
    bus.end()
    await serve(bus)
    expect(((await usedMemory()) - before) / (count * bytes)).toBeLessThan(2.5)
    expect(bus.stats().ringEvents).toBe(count)
  })

  it(
    'keeps its JSON in every form, though the publisher changes its object',
    async () => {
      const text = fc.oneof(
        fc.string({ unit: 'binary' }),
        fc.constantFrom('\ud800', '\ufeff', '\u2028data: '),
      )
      const type = text.map((name) => `t${name.replace(/[\r\n\0]/g, '')}`)
      const form = fc.record({
        data: fc.constantFrom('envelope', 'payload'),
        event: fc.boolean(),
        cursor: fc.constantFrom<'epoch' | 'id' | false>('epoch', 'id', false),
      })
      const formsOf = (event: Frame) => [formatSseFrame(event), formatSseFrame(event, { data: 'payload' })]
      const property = fc.asyncProperty(
        type,
        text,
        fc.boolean(),
        fc.array(form, { minLength: 1, maxLength: 3 }),
        async (type, text, hasMeta, forms) => {
          const bus = new EventBus({ maxRingBytes: 2 ** 20 })
          const data = { text }
          const event = bus.publish({ type, data, ...(hasMeta && { _meta: data }) }) as Frame
          const expected = formsOf({ ...event })
          data.text = 'changed'
          bus.end()
          for (const form of forms) {
            await serve(bus, form)
            expect(formsOf(event)).toEqual(expected)
          }
        },
      )
      await fc.assert(property, runs(100))
    },
    PROPERTY_TIMEOUT,
  )
})
