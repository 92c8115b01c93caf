/** What the Redis and PostgreSQL drivers share, without their servers. */

import { describe, expect, test, vi } from 'vitest'
import { checkPrefixedKey } from '../../../src/backends/log/driver-kit/keys.ts'
import { identityOfSettings } from '../../../src/backends/log/driver-kit/settings-identity.ts'
import { Refusal } from '../../../src/backends/log/errors.ts'

describe('a key', () => {
  test('is checked against the limits of the backend with its prefix', () => {
    const checkLimits = vi.fn()
    expect(checkPrefixedKey('key', 'room', 'app:', checkLimits)).toBe('app:room')
    expect(checkLimits.mock.calls).toEqual([['app:room']])
  })

  test.each([
    [7, '', 'TypeError', 'key must be of type string, got number'],
    ['', 'app:', 'RangeError', 'key must not be empty'],
    ['\ud800', '', 'RangeError', 'key must be valid Unicode'],
    ['room', '\ud800', 'RangeError', 'prefix must be valid Unicode'],
    ['long room', 'app:', 'RangeError', 'too long'],
  ])('%j with the prefix %j is refused as invalid_key', (key, prefix, name, message) => {
    const checkLimits = ({ length }: string) => {
      if (length > 10) throw new RangeError('too long')
    }
    expect(() => checkPrefixedKey('key', key as string, prefix, checkLimits)).toThrow(
      expect.objectContaining({ name, code: 'invalid_key', message }),
    )
  })
})

describe('connection settings', () => {
  class Agent {}
  const method = () => {}

  test.each<[string, () => unknown]>([
    ['nested data', () => ({ host: 'a', tls: { ca: ['b', null] } })],
    ['bytes', () => ({ key: Buffer.from('secret') })],
    ['data with the same function', () => [{ password: method }]],
  ])('compare by value: %s', (_, create) => {
    expect(identityOfSettings(create())).toBe(identityOfSettings(create()))
  })

  test.each<[string, () => unknown]>([
    ['functions', () => () => {}],
    ['instances', () => new Agent()],
    ['credentials providers', () => ({ credentials: method })],
    ['streaming credentials providers', () => ({ subscribe: method })],
  ])('compare by identity: %s', (_, create) => {
    const [one, other] = [create(), create()]
    expect(identityOfSettings([{ one }])).toBe(identityOfSettings([{ one }]))
    expect(identityOfSettings([{ one }])).not.toBe(identityOfSettings([{ one: other }]))
  })

  test.each([
    [{ port: 1 }, { port: 2 }],
    [{ port: 1 }, { port: '1' }],
    [{ user: 'a' }, { password: 'a' }],
    [
      ['a', 'b'],
      ['b', 'a'],
    ],
    [Buffer.from('a'), Buffer.from('b')],
  ])('%j differ from %j', (one, other) => {
    expect(identityOfSettings(one)).not.toBe(identityOfSettings(other))
  })

  test('leave out the ignored key at any depth', () => {
    expect(identityOfSettings([{ socket: { port: 1, retry() {} } }], 'retry')).toBe(
      identityOfSettings([{ socket: { port: 1 } }], 'retry'),
    )
  })
})

test('a refusal has its code, and a cause only if there is one', () => {
  const cause = new Error('denied')
  expect(new Refusal('invalid_key', 'refused', cause)).toMatchObject({
    code: 'invalid_key',
    message: 'refused',
    cause,
  })
  expect(new Refusal('invalid_key', 'refused')).not.toHaveProperty('cause')
})
