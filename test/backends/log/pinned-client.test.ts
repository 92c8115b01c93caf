import { expect, test } from 'vitest'
import { type Login, PinnedClient } from '../../../src/backends/log/pinned-client.ts'
import { hasNewIdentity } from '../../../src/backends/log/settings-identity.ts'

const FIRST: Login = { address: 'one', user: 'app.project', secret: 'old' }

/** The login after the Proxy has led to each of these. */
function loginAfter(logins: (Login | undefined)[], wasRefused = false) {
  const all = [FIRST, ...logins]
  const pinned = new PinnedClient(
    () => ({ options: all.shift() as Login }),
    ({ options }) => options,
  )
  while (all.length > 0) pinned.followRotation(wasRefused)
  return pinned.current.options
}

test.each([
  [{ secret: 'new' }, false, true],
  [{}, true, false],
  [{ secret: 'new', address: 'two' }, true, false],
  [{ user: 'next.project' }, false, false],
  [{ user: 'next.project' }, true, true],
  [{ user: 'app.other' }, true, false],
  [{ user: 'app@other.project' }, true, false],
  [{ user: 'app' }, true, false],
])('a client with %o (login refused: %s) is adopted: %s', (change, wasRefused, isAdopted) => {
  const next = { ...FIRST, ...change }
  expect(loginAfter([next], wasRefused)).toBe(isAdopted ? next : FIRST)
})

test('a replaced client comes back only after a refused login, but a new one may have its password', () => {
  const [rotated, restored] = [{ ...FIRST, secret: 'new' }, { ...FIRST }]
  expect(loginAfter([rotated, FIRST])).toBe(rotated)
  expect(loginAfter([rotated, FIRST], true)).toBe(FIRST)
  expect(loginAfter([rotated, restored])).toBe(restored)
})

test('unreadable settings count as unchanged', () => {
  expect(loginAfter([undefined])).toBe(FIRST)
  expect(
    hasNewIdentity('known', () => {
      throw new Error('no request')
    }),
  ).toBe(false)
})
