import { expect, test, vi } from 'vitest'
import { identityOfSettings } from '../../../src/backends/log/driver-kit/settings-identity.ts'

const identityWith = (ca: unknown) => identityOfSettings({ host: 'db', ssl: { ca } })

test.each<[string, (certificates: string[]) => unknown]>([
  ['text', (certificates) => certificates.join('')],
  ['a Buffer', (certificates) => Buffer.from(certificates.join(''))],
  ['texts', (certificates) => certificates],
  ['Buffers', (certificates) => certificates.map((text) => Buffer.from(text))],
])('a CA bundle given as %s compares by value, through a short identity', (_, form) => {
  const identityOf = (last: string) =>
    identityWith(form(['a', 'b', last].map((letter) => letter.repeat(2000))))
  expect(identityOf('c')).toBe(identityOf('c'))
  expect(identityOf('c')).not.toBe(identityOf('d'))
  expect(identityOf('c').length).toBeLessThan(100)
})

test('a CA bundle in a Buffer is read once', () => {
  const bundle = Buffer.from('certificates')
  const read = vi.spyOn(bundle, 'join')
  expect(identityWith(bundle)).toBe(identityWith(bundle))
  expect(read).toHaveBeenCalledOnce()
})
