import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { isTooDeep, toJson } from '../../src/util/json-depth.ts'
import { nested, nestedJson } from '../support/bus/nested.ts'

function depthOf(value: unknown): number {
  return typeof value === 'object' && value ? 1 + Math.max(0, ...Object.values(value).map(depthOf)) : 0
}

it('counts arrays and objects, but not brackets in strings', async () => {
  const values = fc.jsonValue({
    stringUnit: fc.constantFrom(...'[]{}"\\a'),
    depthSize: 'medium',
    maxDepth: 6,
  })
  await fc.assert(
    fc.property(values, fc.nat(4), (value, limit) => {
      expect(isTooDeep(JSON.stringify(value), limit)).toBe(depthOf(value) > limit)
    }),
    { seed: 1, numRuns: 1000 },
  )
})

it('serialises 512 levels', () => {
  expect(toJson(nested(512))).toBe(nestedJson(512))
})

it.each([513, 3900, 100_000])('refuses %i levels with a code', (depth) => {
  expect(() => toJson(nested(depth))).toThrow(expect.objectContaining({ code: 'too_deep' }))
})
