import { expect, it, vi } from 'vitest'
import { EventBus } from '../../src/index.ts'

it.each([undefined, {}])('buses get distinct epochs where the global crypto is %s', (crypto) => {
  vi.stubGlobal('crypto', crypto)
  try {
    expect(new Set(Array.from({ length: 100 }, () => new EventBus().epoch)).size).toBe(100)
  } finally {
    vi.unstubAllGlobals()
  }
})
