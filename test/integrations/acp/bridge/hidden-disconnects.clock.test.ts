import { expect, test, vi } from 'vitest'
import { MockAgent } from '../../../support/acp/agent.ts'
import { scene } from '../../../support/acp/bridge.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'

const RESUMING = { 'last-event-id': '0' }

test.each([
  { options: {}, headers: RESUMING, isReleased: true },
  { options: { maxDurationMs: 0 }, headers: RESUMING, isReleased: false },
  { options: { maxDurationMs: 3_600_000 }, headers: RESUMING, isReleased: false },
  // The first handover would end its turn.
  { options: { sessionGraceMs: 0 }, headers: RESUMING, isReleased: false },
  { options: { sessionGraceMs: 0, maxDurationMs: 60_000 }, headers: RESUMING, isReleased: true },
  // Such a client would not reconnect.
  { options: {}, headers: {}, isReleased: false },
])(
  'on a host that hides disconnects, $options and $headers release the agent: $isReleased',
  async ({ options, headers, isReleased }) => {
    const clock = fakeClock()
    const connectAgent = vi.fn((_: { signal: AbortSignal }) => new MockAgent().stream)
    const { initialize, request } = scene({ ...options, connectAgent })
    const { id } = await initialize()
    const response = await request('GET', {
      accept: 'text/event-stream',
      'acp-connection-id': id,
      ...headers,
    })
    response.body?.pipeTo(new WritableStream()).catch(() => {})
    // The limit of the stream, and then the default grace periods of the connection and the agent.
    await clock.pass(60_000 + 60_000 + 600_000)
    expect(connectAgent.mock.lastCall?.[0].signal.aborted).toBe(isReleased)
  },
)
