import { expect, test, vi } from 'vitest'
import { disconnectUser } from '../../../src/index.ts'
import { passWithTurns } from '../../support/clock.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { newUser } from '../../support/users.ts'
import { afterTurn } from './support/scenes.ts'

test('over HTTP, a page that keeps its access does not back off at repeated disconnects', async () => {
  fakeClock()
  const owner = newUser()
  const authorize = vi.fn(() => owner)
  await afterTurn({ version: 1, transport: 'HTTP' }, { authorize, retryMs: 3000 })
  for (let n = 0; n < 10; n++) {
    authorize.mockClear()
    void disconnectUser(owner)
    await passWithTurns(500)
    // The stream of the connection, and that of its session.
    expect(authorize).toHaveBeenCalledTimes(2)
  }
})
