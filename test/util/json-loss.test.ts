import { runInNewContext } from 'node:vm'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { findJsonLoss } from '../../src/util/json-loss.ts'
import { nested } from '../support/bus/nested.ts'

it('accepts whatever survives JSON', async () => {
  await fc.assert(
    fc.property(fc.jsonValue(), (value) => findJsonLoss(value) === undefined),
    { seed: 1 },
  )
  for (const state of [{ a: undefined }, Object.create(null), runInNewContext('({ a: [] })'), nested(1024)]) {
    expect(findJsonLoss(state)).toBeUndefined()
  }
})

it('names the path of a value that does not', () => {
  const cycle: unknown[] = []
  cycle.push(cycle, cycle)
  const objects = [new Set(), new Map(), new Date(), new Uint8Array(1), new (class {})(), cycle, nested(1023)]
  for (const value of [...objects, NaN, -Infinity, 1n, undefined, Symbol(), () => {}]) {
    expect(findJsonLoss({ list: [0, value] })).toMatchObject({
      code: 'state_not_json',
      message: expect.stringContaining('state.list.1'),
    })
  }
})
