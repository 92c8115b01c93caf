import { describe, expect, it } from 'vitest'
import { WebSocket } from 'ws'
import { createAcpWebSocketStream } from '../../../../src/integrations/acp/index.ts'
import { isResponseTo, prompt, reset, userOf } from '../../../support/acp/client.ts'
import { socketScene } from '../../../support/acp/socket.ts'
import { TRANSPORTS } from '../../../support/acp/wires.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle, until } from '../../../support/until.ts'
import { deployVersion, isResync, TRANSPORTS_AND_VERSIONS, VERSIONS } from './versioned-deployment.ts'

const [, overHttp] = TRANSPORTS[0] as (typeof TRANSPORTS)[number]

describe.each(TRANSPORTS_AND_VERSIONS)('over $transport in version $version', ({ connect, version }) => {
  it.each(['x'.repeat(1000), '語'.repeat(400)])(
    'a request above maxBodyBytes fails alone (%#)',
    async (text) => {
      const { page } = deployVersion(connect, version, { limits: { maxBodyBytes: 1000 } })
      const user = await page()
      expect((await user.request('_large', { text })).error.data.status).toBe(413)
      expect(await user.create()).toHaveProperty('result')
    },
  )

  it('an open session is not forgotten because the agent rejects other settings', async () => {
    const { page, failOpening, restart } = deployVersion(connect, version)
    const user = await page()
    await user.create()
    failOpening({ code: -32602, message: 'Invalid params' }, 1)
    const method = version === 1 ? 'session/load' : 'session/resume'
    expect(await user.request(method, { sessionId: 's', cwd: 'relative' })).toHaveProperty('error')
    await restart()
    expect((await user.receives(isResync)).params.reason).toBe('session_reopened')
    expect(user.stream.sessions).toEqual(['s'])
  })

  it('sessions that failed to open keep no stream, and can be opened later', async () => {
    const { page, failOpening, server } = deployVersion(connect, version, { limits: { maxSessions: 1 } })
    const user = await page()
    const open = (sessionId: string) => user.request('session/resume', { sessionId, cwd: '/' })
    failOpening({ code: -32603, message: 'Internal error' }, 2)
    for (const sessionId of ['a', 'b']) expect((await open(sessionId)).error.message).toBe('Internal error')
    await until(() => server.bridge.stats().streams === 1)
    expect(await open('a')).toHaveProperty('result')
  })
})

it.each(VERSIONS)(
  'a version %i request whose 202 and response are both lost fails, and runs once',
  async (version) => {
    const clock = fakeClock()
    const { page, agent, server } = deployVersion(overHttp, version, { connectionGraceMs: 60_000 })
    const user = await page()
    await user.create()
    const { fate } = user.http
    let phase: 'online' | 'offline' | 'no retry' | 'over' = 'online'
    user.http.fate = async (call, handle) => {
      const isPrompt = call.body.method === 'session/prompt'
      if (isPrompt && phase === 'online') {
        await handle()
        phase = 'offline'
      }
      return phase === 'offline' || (isPrompt && phase !== 'over')
        ? reset()
        : (fate?.(call, handle) ?? handle())
    }
    void user.send(prompt('s'))
    await until(() => phase === 'offline')
    user.disconnect()
    await until(() => server.bridge.stats().streams === 0)
    agent().respond(await agent().receives('session/prompt'), { stopReason: 'end_turn', messageId: 'm' })
    await settle()
    await clock.pass(100)
    phase = 'no retry'
    await clock.pass(100)
    await user.receives(isResync)
    phase = 'over'
    await clock.pass(100)
    expect((await user.receives(isResponseTo(1))).error.data.code).toBe('connection_lost')
    expect(agent().of('session/prompt')).toHaveLength(1)
  },
)

it('a WebSocket that the server closes because a message is too large ends the stream', async () => {
  const { url, sockets } = await socketScene()
  const user = userOf(createAcpWebSocketStream(url, { WebSocket }))
  await user.start()
  for (const socket of sockets) socket.close(1009)
  await until(() => user.outcome() !== undefined)
  expect(user.outcome()).toMatchObject({ code: 'connection_lost', message: expect.stringContaining('1009') })
})
