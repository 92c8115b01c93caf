import { describe, expect, it } from 'vitest'
import { type Fate, isResponseTo, prompt } from '../../../support/acp/client.ts'
import { TRANSPORTS } from '../../../support/acp/wires.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { until } from '../../../support/until.ts'
import { deployVersion, isOwn, isResync, TRANSPORTS_AND_VERSIONS, VERSIONS } from './versioned-deployment.ts'

const INTERNAL_ERROR = { code: -32603, message: 'Internal error' }

const RETRYABLE_ERRORS: [string, object][] = [
  ['an internal error', INTERNAL_ERROR],
  ['session_in_use', { ...INTERNAL_ERROR, data: { code: 'session_in_use' } }],
  ['open_timeout', { ...INTERNAL_ERROR, data: { code: 'open_timeout' } }],
  ["Codex's error for a session in use", { code: -32600, data: { reason: 'thread_active_writer' } }],
]

const UNKNOWN_SESSION_ERRORS: [string, object][] = [
  ['-32002', { code: -32002, message: 'Resource not found' }],
  ["Gemini's unknown ID", { ...INTERNAL_ERROR, data: { details: 'Invalid session identifier "s".' } }],
  ["Gemini's empty project", { ...INTERNAL_ERROR, data: { details: 'No previous sessions found for this' } }],
  ["Codex's unknown ID", { ...INTERNAL_ERROR, data: { details: 'no rollout found for thread id s' } }],
]

/** The storage of a previous page that used the session `s`. */
function savedSession() {
  let text = '{"sessions":["s"]}'
  return {
    getItem: () => text,
    setItem(_: string, value: string) {
      text = value
    },
  }
}

describe.each(TRANSPORTS_AND_VERSIONS)('over $transport in version $version', ({ connect, version }) => {
  describe("the user's own request to open a session", () => {
    async function listedAfter(error: object) {
      const { page, failOpening } = deployVersion(connect, version)
      const state = savedSession()
      const user = await page({ state })
      failOpening(error, 1)
      expect((await user.load()).error).toEqual(error)
      expect((await page({ state })).stream.sessions).toEqual(user.stream.sessions)
      return user.stream.sessions
    }

    it.each([
      ...RETRYABLE_ERRORS,
      ['a missing login', { code: -32000 }],
      ['a wrong method', { code: -32601 }],
    ])('leaves it listed after %s', async (_, error) => expect(await listedAfter(error)).toEqual(['s']))

    it.each(UNKNOWN_SESSION_ERRORS)('removes it after %s', async (_, error) => {
      expect(await listedAfter(error)).toEqual([])
    })

    it('removes it after invalid params only in version 1', async () => {
      expect(await listedAfter({ code: -32602 })).toEqual(version === 1 ? [] : ['s'])
    })

    it('leaves it listed if the request was in flight during an outage', async () => {
      const clock = fakeClock()
      const { page, behavior, openRequests } = deployVersion(connect, version)
      const user = await page({ state: savedSession() })
      behavior.onOpen = () => true
      const loading = user.load()
      await until(() => openRequests().length === 1)
      await user.outage(clock)
      expect((await loading).error.data.code).toBe('connection_lost')
      expect(user.stream.sessions).toEqual(['s'])
    })

    it('does not hide a new session behind one that never loads', async () => {
      const { page, failOpening, agent } = deployVersion(connect, version)
      const user = await page({ state: savedSession() })
      failOpening(INTERNAL_ERROR)
      await user.load()
      await user.send({ id: 'create', method: '_create', params: {} })
      agent().respond(await agent().receives('_create'), { sessionId: 'new' })
      await user.receives(isResponseTo('create'))
      expect(user.stream.sessions).toEqual(['s', 'new'])
    })
  })

  describe('after a restart, the client', () => {
    async function restartedWith(error: object, count?: number, options = {}) {
      const deployment = deployVersion(connect, version)
      const user = await deployment.page(options)
      await user.create()
      deployment.failOpening(error, count)
      await deployment.restart()
      return { ...deployment, user }
    }

    it.each(RETRYABLE_ERRORS)('retries after %s, and then sends the waiting prompt', async (_, error) => {
      const retries: unknown[] = []
      const onRetry = ({ error }: { error: unknown }) => retries.push(error)
      const { user, agent, openRequests } = await restartedWith(error, 2, { onRetry })
      await until(() => retries.length > 0)
      await user.send(prompt('s'))
      expect((await user.receives(isResync)).params).toEqual({ sessionId: 's', reason: 'session_reopened' })
      expect(await agent().receives('session/prompt')).toBe(agent().received.at(-1))
      // Version 2 reopens without the history, and then requests that ahead of the prompt.
      expect(openRequests()).toHaveLength(version === 1 ? 3 : 4)
      expect(retries.at(-1)).toMatchObject({ code: 'reopen_failed', cause: error })
    })

    it('gives up after five retries, and the session can be loaded later', async () => {
      const { user, openRequests } = await restartedWith(INTERNAL_ERROR, 6)
      const { params } = await user.receives(isResync)
      expect(params).toEqual({ sessionId: 's', reason: 'reopen_failed', error: INTERNAL_ERROR })
      expect(openRequests()).toHaveLength(6)
      expect(user.stream.sessions).toEqual(['s'])
      expect(await user.load()).toHaveProperty('result')
      expect(user.received.filter(isOwn('session_expired'))).toEqual([])
    })

    it('releases the waiting requests when it gives up', async () => {
      const { page, agent, failOpening, restart } = deployVersion(connect, version)
      const user = await page()
      await user.create()
      await user.send(prompt('s', 'running'))
      await agent().receives('session/prompt')
      failOpening(INTERNAL_ERROR)
      await restart()
      await user.receives(isResponseTo('running'))
      expect((await user.load()).error).toEqual(INTERNAL_ERROR)
      expect(user.received.filter(isResync)).toHaveLength(1)
    })

    it('retries no more often than maxRetries', async () => {
      const { user, openRequests } = await restartedWith(INTERNAL_ERROR, Infinity, { maxRetries: 1 })
      expect((await user.receives(isResync)).params.reason).toBe('reopen_failed')
      expect(openRequests()).toHaveLength(2)
    })

    it('tries a session that it gave up on again after the next restart', async () => {
      const { user, restart } = await restartedWith(INTERNAL_ERROR, 6)
      await user.receives(isResync)
      await restart()
      expect((await user.receives(isResync, 2)).params.reason).toBe('session_reopened')
    })

    it('keeps a session that needs a login, without retrying', async () => {
      const { user, openRequests } = await restartedWith({ code: -32000 })
      expect((await user.receives(isResync)).params.reason).toBe('reopen_failed')
      expect(openRequests()).toHaveLength(1)
      expect(user.stream.sessions).toEqual(['s'])
    })

    it.each([true, false])(
      'reports a session that needs a login as expired only after a logout (%s)',
      async (logsOut) => {
        const { page, agent, failOpening, restart } = deployVersion(connect, version)
        const user = await page()
        await user.create()
        if (logsOut) {
          const method = version === 1 ? 'logout' : 'auth/logout'
          const response = user.request(method, {})
          agent().respond(await agent().receives(method))
          await response
        }
        failOpening({ code: -32000 }, 1)
        await restart()
        expect((await user.receives(isResync)).params.reason).toBe('reopen_failed')
        expect(user.stream.sessions).toEqual(['s'])
        expect(await user.load()).toHaveProperty('result')
        expect(user.received.filter(isOwn('session_expired'))).toHaveLength(logsOut ? 1 : 0)
      },
    )

    it.each(UNKNOWN_SESSION_ERRORS)('reports the session as expired after %s', async (_, error) => {
      const { user, openRequests } = await restartedWith(error)
      await user.receives(isOwn('session_expired'))
      expect(openRequests()).toHaveLength(1)
      expect(user.stream.sessions).toEqual([])
    })

    it("stops waiting for an agent that never responds after the bridge's second timeout", async () => {
      const clock = fakeClock()
      const graces = { sessionGraceMs: 600_000, connectionGraceMs: 600_000 }
      const { page, behavior, server, restart } = deployVersion(connect, version, {
        ...graces,
        openTimeoutMs: 60_000,
        cancelTimeoutMs: 0,
      })
      const user = await page()
      await user.create()
      behavior.onOpen = () => true
      await restart()
      for (let step = 0; step < 26 && !user.received.some(isResync); step++) await clock.pass(5000)
      expect((await user.receives(isResync)).params).toMatchObject({
        reason: 'reopen_failed',
        error: { data: { code: 'open_timeout' } },
      })
      expect(server.diagnostics.filter(({ type }) => type === 'open_timeout').length).toBeLessThanOrEqual(2)
      expect(user.stream.sessions).toEqual(['s'])
    })

    it('abandons its retries if the connection is lost again', async () => {
      const clock = fakeClock()
      const { page, failOpening, restart, openRequests, agent } = deployVersion(connect, version)
      const retries: unknown[] = []
      const user = await page({
        retryMs: 1000,
        maxRetryMs: 1000,
        onRetry: ({ error }) => retries.push(error),
      })
      await user.create()
      failOpening(INTERNAL_ERROR, 1)
      await restart()
      for (let step = 0; step < 100 && retries.length < 2; step++) await clock.pass(20)
      expect(retries.at(-1)).toMatchObject({ code: 'reopen_failed' })
      await restart()
      await clock.pass(3000)
      await user.receives(isResync)
      await user.send(prompt('s'))
      await agent().receives('session/prompt')
      expect(openRequests()).toHaveLength(1)
    })
  })
})

describe.each(VERSIONS)('over HTTP in version %i, reopening a session', (version) => {
  const [, connect] = TRANSPORTS[0] as (typeof TRANSPORTS)[number]

  async function rejecting(method: string, status: number, count: number) {
    const { page, restart } = deployVersion(connect, version)
    const user = await page()
    await user.create()
    await until(() => user.http.sent.includes('GET s 0'))
    const rejections = { remaining: count }
    const fate = user.http.fate as Fate
    user.http.fate = async (call, handle) =>
      call.method === method && call.headers.has('acp-session-id') && rejections.remaining-- > 0
        ? new Response('later', { status })
        : fate(call, handle)
    await restart()
    return { user, rejections }
  }

  describe.each(['GET', 'POST'])('whose %s', (method) => {
    it.each([409, 429, 503])('gets %i twice succeeds', async (status) => {
      const { user } = await rejecting(method, status, 2)
      expect((await user.receives(isResync)).params.reason).toBe('session_reopened')
    })

    it.each([409, 429, 503])('keeps getting %i fails, and leaves it listed', async (status) => {
      const { user, rejections } = await rejecting(method, status, 100)
      const { params } = await user.receives(isResync)
      expect(params).toMatchObject({ reason: 'reopen_failed', error: { data: { status, body: 'later' } } })
      expect(100 - rejections.remaining).toBe(6)
      expect(user.stream.sessions).toEqual(['s'])
      rejections.remaining = 0
      expect(await user.load()).toHaveProperty('result')
    })
  })
})
