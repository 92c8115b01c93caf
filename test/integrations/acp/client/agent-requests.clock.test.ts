/* What the user sees of an agent's request, and what the agent gets in response. */

import { beforeEach, describe, expect, test, vi } from 'vitest'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, SETUPS } from '../support/deployment.ts'
import { SESSION } from '../support/model-agent.ts'
import type { Page } from '../support/page.ts'
import { deploy, passSeconds } from '../support/scenes.ts'

beforeEach(() => void fakeClock())

const LARGE = 'x'.repeat(20_000)

/** Keeps the page offline beyond its grace period, and returns the JSON of what it receives afterwards. */
async function sleep(page: Page, meanwhile: () => unknown = () => {}): Promise<string> {
  const before = page.received.length
  page.network.goOffline()
  await meanwhile()
  await passSeconds(3)
  page.network.goOnline()
  await passSeconds(3)
  return JSON.stringify(page.received.slice(before))
}

const landmarksIn = (json: string) => json.match(/diff of \w+|request_permission/g) ?? []

describe.each(SETUPS)('in version $version over $transport', (setup) => {
  async function working() {
    const options = { sessionGraceMs: 2000, connectionGraceMs: 2000, limits: { maxBodyBytes: 10_000 } }
    const { site, agent } = deploy(setup, options)
    const onError = vi.fn()
    const page = await site.create({ ignoresResync: true, stream: { onError } })
    void page.prompt('go')
    await flush()
    function announce(toolCallId: string, sessionId = SESSION): void {
      const content = { type: 'diff', path: '/notes', oldText: `diff of ${toolCallId}`, newText: '' }
      const updates =
        setup.version === 1
          ? [{ sessionUpdate: 'tool_call' }, { sessionUpdate: 'tool_call_update', content: [content] }]
          : [{ sessionUpdate: 'tool_call_update' }, { sessionUpdate: 'tool_call_content_chunk', content }]
      for (const update of updates) agent.update({ ...update, toolCallId }, sessionId)
    }
    function ask(toolCallId: string, sessionId = SESSION): void {
      announce(toolCallId, sessionId)
      const toolCall = { toolCallId }
      const about = setup.version === 1 ? { toolCall } : { subject: { type: 'tool_call', toolCall } }
      agent.send({ id: 0, method: 'session/request_permission', params: { sessionId, ...about } })
    }
    return { site, agent, page, onError, announce, ask }
  }

  test.each([SESSION, 'child'])(
    'a missed permission request of "%s" follows its tool call, and no other history',
    async (sessionId) => {
      const { agent, page, announce, ask } = await working()
      const received = await sleep(page, () => {
        agent.update({ sessionUpdate: 'subagent_update', sessionId: 'child' })
        announce('other')
        ask('edit', sessionId)
      })
      expect(landmarksIn(received)).toEqual(['diff of edit', 'request_permission'])
      expect(received).not.toContain('_meta')
    },
  )

  test('an open dialog gets neither again', async () => {
    const { page, ask } = await working()
    ask('edit')
    await flush()
    expect(landmarksIn(await sleep(page))).toEqual([])
    expect(page.status).toMatchObject({ pendingRequests: [{ id: 0 }], resyncReasons: ['session_reopened'] })
  })

  test('a missed request with the ID of an open dialog follows its tool call too', async () => {
    const { page, ask } = await working()
    ask('first')
    await flush()
    expect(landmarksIn(await sleep(page, () => ask('second')))).toEqual([
      'diff of second',
      'request_permission',
    ])
  })

  test('a page that loads the history gets the tool call once', async () => {
    const { site, ask } = await working()
    ask('edit')
    await flush()
    expect(landmarksIn(JSON.stringify((await site.join()).received))).toEqual([
      'diff of edit',
      'request_permission',
    ])
  })

  test('subagent_spawned announces a subagent to every client of its parent', async () => {
    const { site, agent, page, ask } = await working()
    const other = await site.join()
    agent.update({ sessionUpdate: 'subagent_spawned', subagentSessionId: 'child' })
    ask('edit', 'child')
    await flush()
    for (const { received } of [page, other]) {
      expect(landmarksIn(JSON.stringify(received))).toEqual(['diff of edit', 'request_permission'])
    }
    page.select('yes')
    await flush()
    expect(agent.received.at(-1)).toMatchObject({ id: 0, result: { outcome: { optionId: 'yes' } } })
  })

  test.each([
    ['result', { content: LARGE }],
    ['error', { code: -32603, message: LARGE }],
  ])('a large %s fails only its request', async (field, value) => {
    const { agent, page, onError } = await working()
    const id = agent.request('_read', {})
    await flush()
    await page.write({ id, [field]: value })
    expect(await page.request('_ping', {})).toHaveProperty('result')
    expect(agent.responsesTo(id)).toMatchObject([{ error: { data: { code: 'too_large' } } }])
    expect(onError.mock.calls).toMatchObject([[{ code: 'too_large' }]])
  })

  test('the error that replaces a large response survives an outage, and the user is not asked again', async () => {
    const { agent, page, onError } = await working()
    const id = agent.request('_read', {})
    await flush()
    onError.mockImplementation(() => page.network.goOffline())
    page.respond({ content: LARGE })
    await flush()
    expect(await sleep(page)).not.toContain('_read')
    expect(agent.responsesTo(id)).toMatchObject([{ error: { data: { code: 'too_large' } } }])
    expect(onError).toHaveBeenCalledOnce()
  })

  if (setup.transport === 'HTTP') {
    test('a client that does not declare reopens is not sent a tool call that it would drop', async () => {
      const { page, ask } = await working()
      page.network.carry = (arrive, init) => {
        if (init.body) init.body = `${init.body}`.replace(',"reopens":true', '')
        return arrive()
      }
      expect(landmarksIn(await sleep(page, () => ask('edit')))).toEqual(['request_permission'])
    })

    test('the client ends if that error is refused too', async () => {
      const { agent, page } = await working()
      agent.request('_read', {})
      await flush()
      page.network.carry = async () => new Response(null, { status: 413 })
      page.respond({})
      await flush()
      expect(page.errors).toMatchObject([{ status: 413 }])
    })
  }
})
