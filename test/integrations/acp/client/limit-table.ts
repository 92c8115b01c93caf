/* A laptop wakes to find a limit reached, and writes something before its user sends a request. */

import { expect, test } from 'vitest'
import type { Message } from '../../../support/acp/agent.ts'
import { passWithTurns } from '../../../support/clock.ts'
import { flush, SETUPS } from '../support/deployment.ts'
import { textBlock } from '../support/model-agent.ts'
import type { Clients } from '../support/page.ts'
import { deploy, passSeconds } from '../support/scenes.ts'
import { StoringAgents } from '../support/storing-agents.ts'

const WAITING: Record<string, Message> = {
  nothing: undefined,
  'a notification': { method: '_editor/changed', params: {} },
  'a Stop': { method: 'session/cancel', params: { sessionId: 's0' } },
  'a canceled request': { method: '$/cancel_request', params: { requestId: 'page 2' } },
}

export const ROWS = ['maxConnections', 'maxAgents', 'maxAgentsPerOwner'].flatMap((limit) =>
  (limit === 'maxAgentsPerOwner' ? ['ada'] : ['ada', 'bob']).flatMap((holder) =>
    SETUPS.flatMap((setup) => Object.keys(WAITING).map((waiting) => ({ limit, holder, waiting, ...setup }))),
  ),
)

/** Longer than the `Retry-After` of a refusal. */
async function passRetry(): Promise<void> {
  for (const ms of [6000, 6000, 6000]) await passWithTurns(ms)
}

interface ClientVersion {
  clients?: () => Clients
  /** The limits at which a request of the user passes a write that waits. */
  passesAt: readonly string[]
}

/** Needs a fake clock. */
export function testLimits({ clients, passesAt }: ClientVersion, rows = ROWS): void {
  test.each(rows)(
    '$limit, held by $holder, with $waiting waiting, in version $version over $transport',
    async ({ limit, holder, waiting, version, transport }) => {
      const agents = new StoringAgents(version)
      const graceMs = holder === 'ada' ? 3_600_000 : 2000
      const { site } = deploy(
        { version, transport },
        {
          ...(clients && { clients: clients() }),
          connectAgent: agents.connect,
          authorize: ({ url }) => (url.endsWith('?desktop') ? holder : 'ada'),
          sessionGraceMs: graceMs,
          connectionGraceMs: graceMs,
          agentGraceMs: graceMs,
          limits: { [limit]: 1 },
        },
      )
      async function startTurn(device: string, sessionId: string) {
        const page = await site.create({ query: `?${device}`, clientCapabilities: { terminal: true } })
        void page.request('session/prompt', { sessionId, prompt: [textBlock('ask')] })
        await flush()
        agents.ask(sessionId)
        await flush()
        return page
      }
      const laptop = await startTurn('laptop', 's0')
      laptop.network.goOffline()
      await (holder === 'ada' ? flush() : passRetry())
      const desktop = await startTurn('desktop', 's1')
      if (holder === 'ada') desktop.network.goOffline()
      await flush()

      laptop.network.goOnline()
      await passSeconds(3)
      if (WAITING[waiting]) laptop.send(WAITING[waiting])
      await passRetry()
      expect(agents.holdersOf('s1'), 'the other turn').toEqual(['?desktop'])
      // Only in version 1 does the desktop's connection carry its work, so that a reconnect cannot take its place.
      const isRefused = limit !== 'maxConnections' || holder === 'bob' || version === 1
      if (isRefused && waiting === 'a Stop') {
        const isReported = JSON.stringify(laptop.received).includes('"stopReason":"cancelled"')
        expect(isReported, 'the Stop is reported').toBe(
          limit !== 'maxConnections' && passesAt.includes(limit),
        )
      }

      let created: Message
      void laptop.create().then((response) => (created = response))
      await passRetry()
      const isBlocked = isRefused && waiting !== 'nothing' && !passesAt.includes(limit)
      expect(created?.result?.sessionId).toBe(holder === 'ada' && !isBlocked ? 's2' : undefined)
    },
  )
}
