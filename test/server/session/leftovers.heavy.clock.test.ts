import { expect, it } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { SessionRegistry, wsTransport } from '../../../src/server/session/index.ts'
import { passWithTurns } from '../../support/clock.ts'
import { Watched } from '../../support/garbage.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { expectNoLeftovers } from '../../support/leftovers.ts'

it('a connection keeps nothing of sent messages, and a registry nothing of closed sessions', async () => {
  fakeClock()
  using sessions = new SessionRegistry()
  const bus = new EventBus({ ringSize: 2 })
  const send = (_: string, onSent?: () => void) => onSent?.()
  const socket = { readyState: 1, on() {}, send, close() {}, addEventListener() {} }
  const session = sessions.create({ id: 'stays', bus, limits: { maxReplies: 2 } })
  session.attach(Object.assign(wsTransport(socket), { noticeMs: 100 }))
  await expectNoLeftovers(async (round) => {
    for (const one of [session, sessions.create({ id: 'leaves', bus })]) one.reply({ round })
    sessions.close('leaves')
    await passWithTurns(100)
  })
  expect(session.state).toBe('attached')
})

it('a closed session releases its replies', async () => {
  const [watched, session] = [new Watched(), new SessionRegistry().create({ id: 's', bus: new EventBus() })]
  session.reply(watched.payload())
  session.close()
  expect([await watched.alive(), session.state]).toEqual([[], 'closed'])
})
