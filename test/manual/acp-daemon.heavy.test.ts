/** The README's bridge, and the testing guide's check of a daemon. */

import assert from 'node:assert'
import { readFileSync } from 'node:fs'
import * as sdk from '@agentclientprotocol/sdk'
import * as fc from 'fast-check'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import * as acp from '../../src/integrations/acp/index.ts'
import * as testing from '../../src/testing/index.ts'
import { fencesOf } from '../package/support/readme.ts'
import { connected, scriptedAgent, update } from '../support/acp/agent.ts'
import { evaluate, recipeFile } from '../support/manual/printed.ts'
import { until } from '../support/until.ts'

type Handler = (request: Request) => Promise<Response>

describe("the README's bridge", () => {
  function start(env: { ACP_TOKEN?: string }) {
    const readme = readFileSync(new URL('../../README.md', import.meta.url), 'utf8')
    const code = fencesOf('README.md', readme).find(({ text }) => text.includes('createAcpBridge('))?.text
    const spawnAgent = vi.fn(() => connected(scriptedAgent()))
    const log = vi.fn()
    const { bridge } = evaluate<{ bridge: acp.AcpBridge }>(
      `import { console, process } from 'globals'\n${code}\nexport { bridge }`,
      {
        globals: { console: { log }, process: { env } },
        'node:http': { createServer: () => ({ listen() {} }) },
        'resumable-bus/acp': acp,
        'resumable-bus/node': { spawnAgent, toNodeHandler() {} },
      },
    )
    onTestFinished(() => bridge.close())
    function attach(token: string, app: sdk.ClientApp, sessionId?: string) {
      const stream = acp.createAcpHttpStream('http://127.0.0.1:3000/acp', {
        headers: { authorization: `Bearer ${token}` },
        fetch: (url, init) => bridge.handleRequest(new Request(url, init)),
      })
      const session = acp.attachSession(app, stream, { name: 'test', cwd: '/', sessionId, onReset() {} })
      onTestFinished(session.close)
      return session
    }
    return { attach, spawnAgent, printed: log.mock.calls[0]?.at(-1) as string }
  }

  test.each([{}, { ACP_TOKEN: 'secret' }])(
    'lets a second client approve the turn of the first, with %j',
    async (env) => {
      const { attach, printed } = start(env)
      const token = env.ACP_TOKEN ?? printed
      const ignore = vi.fn(() => new Promise<never>(() => {}))
      const first = attach(token, sdk.client().onRequest('session/request_permission', ignore))
      const turn = first.prompt('2')
      await until(() => ignore.mock.calls.length > 0)
      const approving = sdk.client().onRequest('session/request_permission', () => ({
        outcome: { outcome: 'selected', optionId: 'yes' },
      }))
      await attach(token, approving, await first.ready).ready
      expect(await turn).toMatchObject({ stopReason: 'end_turn' })
    },
  )

  test.each([{}, { ACP_TOKEN: '' }])('starts no agent without the printed token, with %j', async (env) => {
    const { attach, spawnAgent } = start(env)
    for (const token of ['', 'undefined', 'token'])
      await expect(attach(token, sdk.client()).ready).rejects.toThrow(/401/)
    expect(spawnAgent).not.toHaveBeenCalled()
  })
})

describe('checkDaemon', () => {
  const WORDS = Array.from({ length: 20 }, (_, index) => `word${index} `)
  const { checkDaemon } = evaluate<{
    checkDaemon(handler: Handler, headers: Record<string, string>, reply: string): Promise<void>
  }>(recipeFile('testing/acp-daemon.ts'), {
    'node:assert': assert,
    '@agentclientprotocol/sdk': sdk,
    'fast-check': fc,
    'resumable-bus/acp': acp,
    'resumable-bus/testing': testing,
  })

  const talker = () =>
    sdk
      .agent()
      .onRequest('initialize', () => ({ protocolVersion: 1 }))
      .onRequest('session/new', () => ({ sessionId: crypto.randomUUID() }))
      .onRequest('session/prompt', async ({ client, params }) => {
        for (const word of WORDS) await client.notify('session/update', update(params.sessionId, word))
        return { stopReason: 'end_turn' }
      })

  function check(change: (request: Request) => void) {
    const bridge = acp.createAcpBridge({
      connectAgent: () => connected(talker()),
      authorize: ({ headers }) => headers.get('cookie') === 'login=ada' && 'ada',
    })
    onTestFinished(() => bridge.close())
    const route: Handler = (request) => {
      change(request)
      return bridge.handleRequest(request)
    }
    return checkDaemon(route, { cookie: 'login=ada' }, WORDS.join(''))
  }

  test(
    'passes a route that forwards everything',
    () => expect(check(() => {})).resolves.toBeUndefined(),
    120_000,
  )

  test.each(['last-event-id', 'cookie'])(
    'fails a route that drops %s from streams',
    (name) =>
      expect(check(({ method, headers }) => method === 'GET' && headers.delete(name))).rejects.toThrow(
        'Property failed',
      ),
    120_000,
  )
})
