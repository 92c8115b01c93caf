import { expect, it } from 'vitest'
import { runSoon } from '../../src/util/run-soon.ts'

it('runs tasks after the code under way, in their order, and those that they add after them', async () => {
  const ran: string[] = []
  const add = (name: string) => runSoon(() => ran.push(name))
  add('first')
  runSoon(() => {
    ran.push('second')
    add('fourth')
  })
  add('third')
  expect(ran).toEqual([])
  await undefined
  expect(ran).toEqual(['first', 'second', 'third'])
  await undefined
  expect(ran).toEqual(['first', 'second', 'third', 'fourth'])
  add('fifth')
  await undefined
  expect(ran.at(-1)).toBe('fifth')
})
