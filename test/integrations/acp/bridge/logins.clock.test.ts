import { describe, expect, it, vi } from 'vitest'
import type { AcpBridgeOptions } from '../../../../src/integrations/acp/index.ts'
import { MockAgent } from '../../../support/acp/agent.ts'
import { INITIALIZE, scene } from '../../../support/acp/bridge.ts'
import { prompt, texts } from '../../../support/acp/client.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { deployVersion, TRANSPORTS_AND_VERSIONS } from '../client/versioned-deployment.ts'
import { flush } from '../support/deployment.ts'
import { rawSocket } from './raw-socket.ts'

type Authorize = NonNullable<AcpBridgeOptions['authorize']>

const MINUTE = 60_000
const HOUR = 60 * MINUTE

const accept: Authorize = () => 'ada'
const refuse: Authorize = () => false
const fail: Authorize = () => Promise.reject(new Error('the store is down'))
const unavailable: Authorize = () => new Response(null, { status: 503 })
const hang: Authorize = () => new Promise(() => {})

describe.each(TRANSPORTS_AND_VERSIONS)('over $transport in version $version', ({ connect, version }) => {
  it.each([
    ['a revoked login receives nothing', refuse, []],
    ['a valid login still receives everything', accept, ['late']],
  ])('after an hour, %s', async (_, later, expected) => {
    const clock = fakeClock()
    const authorize = vi.fn(accept)
    const { page, agent } = deployVersion(connect, version, {
      authorize,
      sessionGraceMs: HOUR,
      connectionGraceMs: HOUR,
    })
    const user = await page({ retryMs: MINUTE, maxRetryMs: MINUTE, idleTimeoutMs: 0 })
    await user.create()
    await user.send(prompt('s'))
    await flush()
    authorize.mockImplementation(later)
    await clock.pass(HOUR).then(flush)
    agent().chunk('s', 'late')
    await flush()
    expect(texts(user.received)).toEqual(expected)
  })
})

describe.each([1, 2])('a WebSocket in version %i', (protocolVersion) => {
  /** A socket that cannot resume. `atOpening` decides every check after the upgrade's. */
  async function open(atOpening = accept) {
    const clock = fakeClock()
    const authorize = vi.fn(atOpening).mockImplementationOnce(accept)
    const server = scene({ authorize }, () => new MockAgent({ protocolVersion }))
    const { socket, write } = await rawSocket(
      server,
      JSON.stringify({ ...INITIALIZE, params: { protocolVersion } }),
    )
    const close = vi.spyOn(socket, 'close')
    return {
      ...server,
      clock,
      authorize,
      socket,
      pass: (ms: number) => clock.pass(ms).then(flush),
      async send(...methods: string[]): Promise<void> {
        for (const method of methods) write(JSON.stringify({ jsonrpc: '2.0', method, params: {} }))
        await flush()
      },
      agentGot: () => server.agents[0]?.received.slice(1).map(({ method }) => method),
      closeCode: () => close.mock.calls[0]?.[0],
    }
  }

  it.each([
    ['refuses', refuse, 0],
    ['names another owner', () => 'bob', 0],
    ['keeps throwing', fail, 7000],
    ['never returns', hang, 30_000],
  ])('takes no message after a minute if authorize %s', async (_, later, ms) => {
    const { authorize, pass, send, agentGot, closeCode } = await open()
    authorize.mockImplementation(later)
    await pass(MINUTE - 1)
    await send('_early')
    await pass(1)
    await send('_late')
    await pass(ms)
    expect([agentGot(), closeCode()]).toEqual([['_early'], 1008])
  })

  it('checks once for a burst, with the same request, and keeps its order although the client quits', async () => {
    const { authorize, socket, pass, send, agentGot } = await open()
    await pass(MINUTE)
    authorize.mockImplementation(() => new Promise((resolve) => setTimeout(resolve, 100, 'ada')))
    await send('_a', '_b', '_c')
    socket.close(1000)
    await pass(100)
    expect(agentGot()).toEqual(['_a', '_b', '_c'])
    expect(authorize).toHaveBeenCalledTimes(3)
    expect(new Set(authorize.mock.calls.flat()).size).toBe(1)
  })

  it('does not delay a Stop for a check', async () => {
    const { authorize, pass, send } = await open()
    await pass(MINUTE)
    await send('session/cancel')
    expect(authorize).toHaveBeenCalledTimes(2)
  })

  it.each([fail, unavailable])('outlasts a brief failure of the login store (%#)', async (failure) => {
    const { authorize, pass, send, agentGot, closeCode } = await open()
    await pass(MINUTE)
    authorize.mockImplementation(failure)
    await send('_waits')
    await pass(6999)
    expect(agentGot()).toEqual([])
    authorize.mockImplementation(accept)
    await pass(1)
    expect([agentGot(), closeCode()]).toEqual([['_waits'], undefined])
  })

  it.each([fail, unavailable, hang])(
    'is checked although the store failed as it opened (%#)',
    async (failure) => {
      const { authorize, pass, closeCode } = await open(failure)
      await pass(MINUTE)
      authorize.mockImplementation(refuse)
      await pass(HOUR)
      expect(closeCode()).toBe(1008)
    },
  )

  it.each([refuse, fail])('stays open with a single-use ticket (%#)', async (usedTicket) => {
    const { pass, send, agentGot, diagnostics } = await open(usedTicket)
    await pass(2 * HOUR + MINUTE)
    await send('_late')
    expect(agentGot()).toEqual(['_late'])
    expect(diagnostics.filter(({ type }) => type === 'callback_error')).toEqual([])
  })

  it('is not checked after it has closed', async () => {
    const { authorize, socket, pass } = await open()
    socket.close(1000)
    await pass(2 * HOUR)
    expect(authorize).toHaveBeenCalledTimes(2)
  })
})
