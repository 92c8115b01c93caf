import { queryObjects } from 'node:v8'
import { expect, it } from 'vitest'
import { after } from '../../src/util/timer.ts'

it('a canceled timer leaves no list for its delay behind', () => {
  const probe = setTimeout(() => {}, 987_654) as unknown as NodeJS.Timeout & { _idlePrev: object }
  const countLists = () => queryObjects(probe._idlePrev.constructor, { format: 'count' })
  const before = countLists()
  for (let n = 0; n < 1000; n++) after(3_600_000 + n, () => {})()
  const left = countLists() - before
  clearTimeout(probe)
  expect(left).toBeLessThan(100)
})
