import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { faultPlans, faultyFetch } from '../../src/testing/index.ts'
import { scripted, textReader } from '../support/fetch/answers.ts'
import { streamOf } from '../support/fetch/wire.ts'

test('the nth request gets the nth fault, at exactly its byte, and later ones get none', async () => {
  const whole = [...Buffer.from('é🙂 and more')]
  const plans = faultPlans({ kinds: ['reset', 'close', 'status'], maxBytes: 20 })
  const property = fc.asyncProperty(plans, fc.integer({ min: 1, max: 9 }), async (faults, chunkBytes) => {
    const fetch = faultyFetch(() => new Response(streamOf(['é🙂', ' and more'])), faults, { chunkBytes })
    for (const fault of [...faults, undefined]) {
      const { status, body } = await fetch('/')
      expect(status).toBe(fault?.kind === 'status' ? fault.status : 200)
      if (fault?.kind === 'status') continue
      const chunks: number[][] = []
      const sink = new WritableStream({ write: (chunk) => void chunks.push([...chunk]) })
      const hasFailed = await body?.pipeTo(sink).then(
        () => false,
        () => true,
      )
      expect(chunks.flat()).toEqual(whole.slice(0, fault?.afterBytes))
      expect(chunks.filter(({ length }) => length > chunkBytes)).toEqual([])
      expect(hasFailed).toBe(fault?.kind === 'reset' && fault.afterBytes <= whole.length)
    }
  })
  await fc.assert(property, { seed: 1 })
})

test.each(['reset', 'close', 'stall'] as const)(
  'the handler sees a %s as it would on a socket',
  async (kind) => {
    const { calls, handler } = scripted()
    const reader = textReader(await faultyFetch(handler, [{ kind, afterBytes: 2 }])('/'))
    const seen = () => [calls[0]?.request.signal.aborted, calls[0]?.isCancelled]
    calls[0]?.write('abc')
    expect(await reader.next()).toBe('ab')
    expect(seen()).toEqual([kind !== 'stall', kind !== 'stall'])
    await reader.cancel()
    expect(seen()).toEqual([true, true])
  },
)

test.each(['before', 'after'])('an abort %s the headers reaches both ends', async (when) => {
  const { calls, handler } = scripted()
  const abort = new AbortController()
  const response = faultyFetch(handler)(new Request('http://host/', { signal: abort.signal }))
  if (when === 'after') await response
  abort.abort(new Error('left'))
  await expect(response.then((arrived) => textReader(arrived).next())).rejects.toThrow('left')
  expect([calls[0]?.request.signal.aborted, calls[0]?.isCancelled]).toEqual([true, true])
})

test.each([
  ['faults', {}],
  ['faults[0].kind', [{ kind: 'cut' }]],
  ['faults[1].afterBytes', [undefined, { kind: 'reset' }]],
  ['faults[0].status', [{ kind: 'status', status: 99 }]],
])('a wrong argument is named: %s', (name, faults) => {
  expect(() => faultyFetch(() => new Response(), faults as never)).toThrow(`${name} must`)
})
