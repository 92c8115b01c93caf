import { expect, it } from 'vitest'
import { LoopShare } from '../../../src/server/stream/loop-share.ts'

it.each([
  [5000, 32_767, 625],
  [5000, 32_768, 313],
  [1000, 100, 128],
  [1000, 100_000, 128],
])('of %i waiting streams with %i bytes each, %i write in one turn', (waiting, heldBytes, expected) => {
  let nextTurn = () => {}
  const loop = new LoopShare((callback) => (nextTurn = callback))
  const room = {}
  let writes = 0
  for (let inLine = 0; inLine < waiting; ) {
    if (!loop.mayWrite({ lastTurn: -1, heldBytes, onTurn: () => writes++ }, room)) inLine++
  }
  nextTurn()
  expect(writes).toBe(expected)
})
