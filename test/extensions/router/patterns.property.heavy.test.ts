import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { compilePattern, matchEvents } from '../../../src/extensions/router/index.ts'
import { EventBus } from '../../../src/index.ts'
import { naiveMatch } from '../../support/router/naive-pattern.ts'
import { runs } from '../../support/runs.ts'

const tokens = fc.constantFrom(...'...*()|ab\\\n\0\ud800', '**', '**.', '(a|b)', '__proto__', 'constructor')
const texts = fc.oneof(fc.string({ unit: tokens, maxLength: 6 }), fc.string({ unit: 'binary' }))

it('any string is refused with a code, or matches as the definition says, also through the index', async () => {
  await fc.assert(
    fc.property(texts, texts, (pattern, input) => {
      try {
        compilePattern(pattern)
      } catch (error) {
        expect(error).toMatchObject({ name: 'TypeError', code: 'invalid_pattern' })
        return
      }
      const bus = new EventBus()
      const subscription = bus.subscribe({ filter: matchEvents({ path: pattern }) })
      for (const path of [input, pattern]) {
        bus.publish({ type: 'tick', path })
        expect(compilePattern(pattern).match(path)).toBe(naiveMatch(pattern, path))
        expect(subscription.tryNext() !== undefined).toBe(naiveMatch(pattern, path))
      }
    }),
    runs(2000),
  )
})

it('a pattern of 1,024 segments does not backtrack exponentially, and a longer one is refused', () => {
  const path = `${'**.(a|b).'.repeat(511)}**.c`
  const input = 'a.'.repeat(2000)
  const bus = new EventBus()
  const subscription = bus.subscribe({ filter: matchEvents({ path }) })
  bus.publish({ type: 'tick', path: input })
  expect([compilePattern(path).match(input), subscription.queued]).toEqual([false, 0])
  expect(() => compilePattern(`${path}.d`)).toThrow(expect.objectContaining({ code: 'invalid_pattern' }))
})
