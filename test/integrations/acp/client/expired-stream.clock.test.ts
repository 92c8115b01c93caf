/* Over HTTP, a session's stream can expire while its connection survives. A WebSocket has only one stream. */

import { beforeEach, describe, expect, test } from 'vitest'
import type { Message } from '../../../support/acp/agent.ts'
import { reset } from '../../../support/acp/client.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush } from '../support/deployment.ts'
import { SESSION } from '../support/model-agent.ts'
import { Modes, setOption } from '../support/modes.ts'
import { isSessionStream } from '../support/network.ts'
import type { Page } from '../support/page.ts'
import { deploy, isOpen, passSeconds } from '../support/scenes.ts'
import { StoringAgents } from '../support/storing-agents.ts'

beforeEach(() => void fakeClock())

const GRACE = { sessionGraceMs: 2000 }
const EDITOR = { ignoresResync: true }

/** Afterwards the network works, but the stream's next retry waits for the clock. */
async function expire(...pages: Page[]): Promise<void> {
  for (const { network } of pages) {
    network.drops = isSessionStream
    network.goOffline()
    network.goOnline()
  }
  await passSeconds(3)
  for (const { network } of pages) network.drops = () => false
}

const responsesTo = (page: Page, method: string): Message[] =>
  page.received.filter((message) => !message.method && page.methods.get(message.id) === method)

describe.each([1, 2] as const)('in version %i', (version) => {
  const setup = { version, transport: 'HTTP' } as const

  test('requests that overtake the stream reopen the session at once, and run in order', async () => {
    const { site, agent } = deploy(setup, GRACE)
    const page = await site.create(EDITOR)
    await expire(page)
    for (const text of ['one', 'two']) void page.prompt(text)
    await flush()
    await flush()
    expect(page.resyncReasons).toEqual(['session_reopened'])
    expect(agent.calls('session/prompt').map(({ params }) => params.prompt[0].text)).toEqual(['one', 'two'])
  })

  test('a request whose response was on the expired stream fails', async () => {
    const { site, agent } = deploy(setup, GRACE)
    const page = await site.create(EDITOR)
    agent.intercept = ({ method }) => method === '_slow'
    void page.request('_slow', { sessionId: SESSION })
    await flush()
    await expire(page)
    agent.handle(agent.calls('_slow')[0])
    void page.prompt('go')
    await passSeconds(1)
    expect(responsesTo(page, '_slow')).toMatchObject([{ error: { data: { code: 'connection_lost' } } }])
  })

  test('so does one whose 202 arrives after the notice of the expiry', async () => {
    const { site } = deploy(setup, GRACE)
    const page = await site.create(EDITOR)
    page.network.carry = async (arrive, { body }) => {
      const response = await arrive()
      if (`${body}`.includes('_slow')) await new Promise((resolve) => setTimeout(resolve, 5000))
      return response
    }
    const expired = expire(page)
    void page.request('_slow', { sessionId: SESSION })
    await expired
    await passSeconds(3)
    expect(responsesTo(page, '_slow')).toMatchObject([{ error: { data: { code: 'connection_lost' } } }])
  })

  test('a refused request succeeds even if an earlier attempt might have arrived', async () => {
    const { site, agent } = deploy(setup, GRACE)
    const page = await site.create(EDITOR)
    await expire(page)
    let attempts = 0
    page.network.drops = (init) => (init.method === 'POST' ? ++attempts === 1 : attempts < 2)
    agent.intercept = ({ method }) => method === '_slow'
    void page.request('_slow', { sessionId: SESSION })
    await passSeconds(2)
    agent.handle(agent.calls('_slow')[0])
    await flush()
    expect(responsesTo(page, '_slow')).toMatchObject([{ result: {} }])
  })

  test('a retry waits until the session is open again', async () => {
    const { site, agent } = deploy(setup, GRACE)
    const page = await site.create(EDITOR)
    await expire(page)
    let attempts = 0
    page.network.carry = (arrive, { body }) =>
      /session\/(load|resume)/.test(`${body}`) || (body && ++attempts < 5) ? reset() : arrive()
    void page.prompt('go')
    await passSeconds(3)
    expect(agent.calls('session/prompt')).toEqual([])
    page.network.carry = (arrive) => arrive()
    await passSeconds(2)
    expect(agent.calls('session/prompt')).toHaveLength(1)
  })

  test('a new session is reopened if its stream expires before it was ever open', async () => {
    const { site } = deploy(setup, GRACE)
    const page = await site.connect(EDITOR)
    page.network.drops = isSessionStream
    await page.create()
    void page.request('_ping', { sessionId: SESSION })
    await expire(page)
    await passSeconds(2)
    expect(page.resyncReasons).toEqual(['session_reopened'])
    expect(responsesTo(page, '_ping')).toMatchObject([{ result: {} }])
  })

  test('a mode counts as chosen if its request arrives during the reopening, and fails', async () => {
    const { site, agent } = deploy(setup, { ...GRACE, authorize: () => true })
    const modes = new Modes(agent, version)
    const page = await site.create(EDITOR)
    await expire(page)
    const { intercept } = agent
    agent.intercept = (message) => {
      if (isOpen(message)) setTimeout(() => intercept(message), 2000)
      else if (message.method !== 'session/set_config_option') return intercept(message)
      else agent.send({ id: message.id, error: { code: -32603, message: 'Session not found' } })
      return true
    }
    page.network.carry = async (arrive, { body }) => {
      if (`${body}`.includes('read-only')) await new Promise((resolve) => setTimeout(resolve, 1500))
      return arrive()
    }
    void setOption(page, 'read-only')
    void page.prompt('edit')
    await passSeconds(7)
    expect(modes.ran).toEqual([])
    expect(responsesTo(page, 'session/prompt')).toMatchObject([
      { error: { data: { code: 'reopen_failed' } } },
    ])
  })
})

test("a queued turn's permission request waits for a client whose stream has expired", async () => {
  const { site, agent } = deploy({ version: 1, transport: 'HTTP' }, GRACE)
  const [first, second] = [await site.create(EDITOR), await site.join(EDITOR)]
  for (const page of [first, second]) {
    void page.prompt('go')
    await flush()
  }
  await expire(first, second)
  agent.finish()
  await flush()
  const id = agent.requestPermission()
  await passSeconds(2)
  expect(agent.responsesTo(id)).toEqual([])
  expect(second.pendingRequests).toMatchObject([{ id }])
})

describe('on the wire', () => {
  async function expired(terms: object, capabilities: object = { loadSession: true }) {
    const agents = Object.assign(new StoringAgents(1), { capabilities })
    const options = { ...GRACE, connectAgent: agents.connect, authorize: () => true }
    const { bridge } = deploy({ version: 1, transport: 'HTTP' }, options).site
    const headers: Record<string, string> = {
      'content-type': 'application/json',
      accept: 'text/event-stream',
    }
    const send = (init: RequestInit) => bridge.handleRequest(new Request('http://host/acp', init))
    const post = (
      id: number | undefined,
      method = 'session/set_mode',
      params: object = { sessionId: 's0' },
    ) => send({ method: 'POST', headers, body: JSON.stringify({ jsonrpc: '2.0', id, method, params }) })
    const get = (cursor: string) => send({ headers: { ...headers, 'last-event-id': cursor } })
    const hello = await post(0, 'initialize', { protocolVersion: 1, _meta: { 'resumable-bus': terms } })
    headers['acp-connection-id'] = hello.headers.get('acp-connection-id') as string
    await post(1, 'session/new', {})
    headers['acp-session-id'] = 's0'
    await post(2)
    let text = ''
    for await (const chunk of (await get('0')).body as AsyncIterable<Uint8Array>) {
      text += Buffer.from(chunk)
      if (text.includes('id: ')) break
    }
    await passSeconds(3)
    return { post, get, cursor: /id: (.+)/.exec(text)?.[1] as string }
  }

  test('new requests are refused until the client starts a new stream, and the old cursor stays refused', async () => {
    const { post, get, cursor } = await expired({ reopens: true })
    for (const response of [await post(3), await get(cursor), await post(3)]) {
      expect([response.status, await response.text()]).toEqual([409, 'session_expired'])
    }
    const responses = [await get('0'), await post(3), await get(cursor)]
    expect(responses.map(({ status }) => status)).toEqual([200, 202, 409])
  })

  test('a repeated request and a notification are accepted', async () => {
    const { post } = await expired({ reopens: true })
    expect([(await post(2)).status, (await post(undefined, 'session/cancel')).status]).toEqual([202, 202])
  })

  test.each([
    ['the client does not reopen sessions', {}, undefined],
    ['the session cannot be reopened', { reopens: true }, {}],
  ])('a request starts a new stream if %s', async (_, terms, capabilities) => {
    const { post, get, cursor } = await expired(terms, capabilities)
    expect([(await post(3)).status, (await get(cursor)).status]).toEqual([202, 200])
  })
})
