import { beforeEach, describe, expect, test } from 'vitest'
import * as acp from '../../../../src/integrations/acp/index.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, SETUPS, setupsOf } from '../support/deployment.ts'
import { SESSION } from '../support/model-agent.ts'
import { afterTurn, deploy, isOpen, passSeconds } from '../support/scenes.ts'

beforeEach(() => void fakeClock())

describe.each(SETUPS)('version $version over $transport', (setup) => {
  test('a permission that another tab settled is dismissed after the session grace period', async () => {
    const { site, agent } = deploy(setup, { sessionGraceMs: 1000, connectionGraceMs: 60_000 })
    const [first, second] = [await site.create(), await site.join()]
    void first.prompt('go')
    await flush()
    agent.requestPermission()
    await flush()
    second.network.goOffline()
    await flush()
    first.select('yes')
    await passSeconds(3)
    second.network.goOnline()
    await passSeconds(3)
    expect([second.resyncReasons, second.pendingRequests]).toEqual([['session_reopened'], []])
  })

  test('after a gap, the dialog is that of the pending request with a reused ID', async () => {
    const { site, agent } = deploy(setup, { ringSize: 16 })
    const [first, second] = [await site.create(), await site.join()]
    const ask = (title: string) =>
      agent.send({
        id: 7,
        method: 'session/request_permission',
        params: { sessionId: SESSION, title, options: [] },
      })
    ask('read a file')
    await flush()
    second.network.goOffline()
    await flush()
    first.select('yes')
    await flush()
    for (let n = 0; n < 40; n++) agent.say('x')
    ask('delete everything')
    await flush()
    second.network.goOnline()
    await passSeconds(2)
    expect(second.pendingRequests.map(({ params }) => params.title)).toEqual(['delete everything'])
  })
})

describe.each([1, 2] as const)('version %i over HTTP', (version) => {
  const setup = { version, transport: 'HTTP' } as const

  test.each([
    ['has expired', -32002, false],
    ['has expired while a prompt waited', -32002, true],
    ['cannot be reopened', -32603, false],
  ])('the stream of a session that %s is closed', async (_, code, isPromptWaiting) => {
    const { site, agent, page } = await afterTurn(setup)
    agent.intercept = (message) => {
      const { id, params } = message
      const error = { code: isOpen(message) ? code : -32603, message: 'failed' }
      if (params?.sessionId) agent.send({ id, error })
      return params?.sessionId !== undefined
    }
    page.network.goOffline()
    await site.restart()
    if (isPromptWaiting) void page.prompt('again')
    page.network.goOnline()
    await passSeconds(10)
    expect(site.bridge.stats()).toMatchObject({ connections: 1, streams: 1 })
  })

  test('a prompt whose POST is retried after the session has reopened resolves normally', async () => {
    let holdsPrompts = false
    const createAcpHttpStream: typeof acp.createAcpHttpStream = (url, options) =>
      acp.createAcpHttpStream(url, {
        ...options,
        fetch: (to: string, init: RequestInit) =>
          holdsPrompts && `${init.body}`.includes('session/prompt')
            ? Promise.reject(new TypeError('fetch failed'))
            : (options as { fetch: typeof fetch }).fetch(to, init),
      })
    const clients = { ...acp, createAcpHttpStream }
    const { agent, page } = await afterTurn(setup, {
      clients,
      sessionGraceMs: 1000,
      connectionGraceMs: 60_000,
    })
    page.network.goOffline()
    holdsPrompts = true
    await flush()
    const response = page.prompt('again')
    await passSeconds(3)
    page.network.goOnline()
    await passSeconds(1)
    agent.intercept = ({ method }) => method === 'session/prompt'
    holdsPrompts = false
    await passSeconds(1)
    agent.handle(agent.calls('session/prompt')[1])
    agent.finish()
    await flush()
    expect([agent.calls('session/prompt').length, (await response).error?.data?.code]).toEqual([2, undefined])
  })
})

describe.each(setupsOf(1))('version 1 over $transport', (setup) => {
  test('a session that the agent no longer has is forgotten after reopen_failed', async () => {
    const { site, agent } = deploy(setup)
    let isGone = false
    agent.intercept = (message) => {
      const { id, method } = message
      const agentCapabilities = { loadSession: true, sessionCapabilities: { resume: {} } }
      if (method === 'initialize') agent.send({ id, result: { protocolVersion: 1, agentCapabilities } })
      else if (isGone && isOpen(message))
        agent.send({ id, error: { code: -32602, message: 'Unknown session' } })
      else return false
      return true
    }
    const page = await site.create()
    isGone = true
    await site.restart()
    await passSeconds(3)
    expect([page.resyncReasons, agent.calls('session/load').length]).toEqual([['reopen_failed'], 1])
    expect(page.stream.sessions).toEqual([])
  })
})
