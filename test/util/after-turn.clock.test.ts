import { expect, it, onTestFinished, vi } from 'vitest'
import { afterTurn } from '../../src/util/after-turn.ts'

it('reads `navigator` once, however many turns follow', async () => {
  let reads = 0
  vi.stubGlobal('navigator', {
    get userAgent() {
      reads++
      return 'Node.js/22'
    },
  })
  onTestFinished(() => void vi.unstubAllGlobals())
  for (let turn = 0; turn < 3; turn++) await new Promise<void>(afterTurn)
  expect(reads).toBe(1)
})
