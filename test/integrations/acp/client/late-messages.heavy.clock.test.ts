import { describe, expect, it } from 'vitest'
import type { Message } from '../../../support/acp/agent.ts'
import { prompt } from '../../../support/acp/client.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle } from '../../../support/until.ts'
import { deployVersion, isOwn, isResync, TRANSPORTS_AND_VERSIONS } from './versioned-deployment.ts'

const CANCEL = { method: 'session/cancel', params: { sessionId: 's' } }
const LONG_GRACE = { sessionGraceMs: 60_000, connectionGraceMs: 60_000 }
const isPermission = ({ method }: Message) => method === 'session/request_permission'
const isCancellation = ({ method }: Message) => method === '$/cancel_request'

describe.each(TRANSPORTS_AND_VERSIONS)('over $transport in version $version', ({ connect, version }) => {
  describe.each(['agent', 'bridge'])('after a restart of the %s', (restarted) => {
    /** Both agents have sent an identical request with the ID 0. */
    async function twoDialogs() {
      const clock = fakeClock()
      const { page, agent, behavior, restart } = deployVersion(connect, version, { authorize: () => true })
      const user = await page()
      await user.create()
      agent().requestPermission('s', 0)
      const old = await user.receives(isPermission)
      behavior.onOpen = (_, next) => {
        next.requestPermission('s', 0)
        return false
      }
      await user.outage(clock, () => restarted === 'bridge' && restart())
      await user.receives(isResync)
      await user.receives(isPermission, 2)
      return { user, agent: agent(), old, current: user.received.filter(isPermission)[1] }
    }

    it.each(['before', 'after'])('a response to the old dialog %s the new one is dropped', async (order) => {
      const { user, agent, old, current } = await twoDialogs()
      const responses = [
        { id: old.id, result: 'old' },
        { id: current.id, result: 'new' },
      ]
      for (const response of order === 'before' ? responses : responses.reverse()) await user.send(response)
      expect((await agent.receives(0)).result).toBe('new')
    })

    it('each dialog is canceled under its own ID', async () => {
      const { user, agent, old, current } = await twoDialogs()
      agent.send({ method: '$/cancel_request', params: { requestId: 0 } })
      await user.receives(isCancellation, 2)
      expect(user.received.filter(isCancellation).map(({ params }) => params.requestId)).toEqual([
        old.id,
        current.id,
      ])
    })
  })

  describe.each(['before', 'after'])('cancels written %s a disconnect is noticed', (when) => {
    it.each([false, true])('stop only the turn that the user saw (newer turn: %s)', async (hasNewerTurn) => {
      const clock = fakeClock()
      const { page, agent } = deployVersion(connect, version, LONG_GRACE)
      const [user, other] = [await page(), await page()]
      await user.create()
      await other.load()
      await user.send(prompt('s'))
      const first = await agent().receives('session/prompt')
      const cancelTwice = () => {
        void user.send(CANCEL)
        void user.send(CANCEL)
      }
      user.loseMessages()
      if (when === 'before') cancelTwice()
      await user.briefOutage(clock, async () => {
        if (hasNewerTurn) {
          agent().respond(first, { stopReason: 'end_turn' })
          await other.send(prompt('s'))
          await agent().receives('session/prompt', 2)
        }
        if (when === 'after') cancelTwice()
        await settle()
      })
      if (hasNewerTurn) {
        await user.receives(isOwn('cancel_dropped'), 2)
        expect(agent().of('session/cancel')).toEqual([])
        await clock.pass(100)
        await user.send(CANCEL)
      }
      expect((await agent().receives('session/cancel')).params).toEqual(CANCEL.params)
    })
  })

  it('a client resumes when the bridge is at its limits', async () => {
    const clock = fakeClock()
    const limits = { maxConnections: 1, maxAgents: 1, maxSessions: 1, maxPendingRequests: 1 }
    const { page, agent } = deployVersion(connect, version, { ...LONG_GRACE, limits })
    const user = await page()
    await user.create()
    await user.send(prompt('s'))
    await user.briefOutage(clock, () => agent().chunk('s', 'missed'))
    await user.receives(({ params }) => params?.update?.content?.text === 'missed')
    expect(user.received.filter(isResync)).toEqual([])
  })
})
