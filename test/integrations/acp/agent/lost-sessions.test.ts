/* A session that its agent has lost, as Claude does when the session's process dies. */

import { describe, expect, onTestFinished, test } from 'vitest'
import type { Message } from '../../../support/acp/agent.ts'
import { Deployment, flush, SETUPS } from '../support/deployment.ts'
import { SESSION } from '../support/model-agent.ts'
import { Modes, setMode, setOption } from '../support/modes.ts'
import type { Page } from '../support/page.ts'
import { isOpen } from '../support/scenes.ts'

const data = { sessionId: SESSION }
const NOT_FOUND = { code: -32002, message: 'Session not found', data }
const STOPPED = { code: -32603, message: 'Claude Code stopped. Resume the session to continue.', data }
const REFUSED = {
  error: { message: expect.stringContaining('Open the session again'), data: { code: 'reopen_failed' } },
}

const prompt = (page: Page) => page.prompt('go')

describe.each(SETUPS)('over $transport in version $version', (setup) => {
  async function twoPages({ canLoad = true } = {}) {
    const deployment = new Deployment(setup)
    onTestFinished(() => deployment.close())
    const { agent } = deployment
    const modes = new Modes(agent, setup.version)
    const { intercept } = agent
    /** Takes the agent's next request away from it. */
    const next = () =>
      new Promise<Message>((resolve) => {
        agent.intercept = (message) => {
          agent.intercept = intercept
          resolve(message)
          return true
        }
      })
    if (!canLoad) void next().then(({ id }) => agent.send({ id, result: { protocolVersion: 1 } }))
    const editor = await deployment.create({ ignoresResync: true })
    const tab = await deployment.join({ ignoresResync: true })

    async function fail(send: (page: Page) => Promise<Message>, error: object) {
      void next().then(({ id }) => agent.send({ id, error }))
      expect((await send(editor)).error).toEqual(error)
      await flush()
    }
    async function runTurn(page: Page) {
      const response = prompt(page)
      await flush()
      agent.finish()
      expect(await response).toHaveProperty('result')
    }
    return { agent, modes, editor, tab, next, fail, runTurn }
  }

  test.each([
    ['prompt', prompt, NOT_FOUND],
    ['prompt that asks for a resume', prompt, STOPPED],
    ['set_mode', (page: Page) => setMode(page, 'default'), NOT_FOUND],
    ['set_config_option', (page: Page) => setOption(page, 'default'), STOPPED],
  ])('after a failed %s, each client continues once it has opened the session', async (_, send, error) => {
    const { agent, editor, tab, fail, runTurn } = await twoPages()
    await fail(send, error)
    for (const page of [tab, editor]) {
      expect(page.resyncReasons).toEqual(['session_closed'])
      expect(await prompt(page)).toMatchObject(REFUSED)
      await page.open()
      await runTurn(page)
    }
    expect([agent.received.filter(isOpen).length, agent.calls('session/close')]).toEqual([1, []])
  })

  test('no prompt runs in a looser mode that the session returns in', async () => {
    const { modes, editor, tab, fail } = await twoPages()
    await fail(prompt, NOT_FOUND)
    modes.current = 'bypass'
    await editor.open()
    expect(await prompt(tab)).toMatchObject(REFUSED)
    await tab.open()
    expect((await prompt(tab)).error.message).toContain('"bypass" instead of "default"')
    expect(modes.ran).toEqual([])
  })

  test('a load that is pending or has failed admits no prompt, and causes no further resync', async () => {
    const { agent, editor, next, fail } = await twoPages()
    await fail(prompt, NOT_FOUND)
    const [received, opened] = [next(), editor.open()]
    const { id } = await received
    expect(await prompt(editor)).toMatchObject(REFUSED)
    agent.send({ id, error: STOPPED })
    await opened
    expect(await prompt(editor)).toMatchObject(REFUSED)
    await fail((page) => setOption(page, 'default'), NOT_FOUND)
    expect(editor.resyncReasons).toEqual(['session_closed'])
  })

  test('a new session may have the same ID', async () => {
    const { editor, fail, runTurn } = await twoPages()
    await fail(prompt, NOT_FOUND)
    await editor.create()
    await runTurn(editor)
  })

  test.each([
    ['names no session', prompt, { code: -32002, message: 'Resource not found' }],
    ['names another session', prompt, { ...NOT_FOUND, data: { sessionId: 'other' } }],
    ['also names a file', prompt, { ...NOT_FOUND, data: { ...data, uri: 'file:///a' } }],
    ['has another cause', prompt, { ...STOPPED, message: 'Rate limit' }],
    ['is that of another method', (page: Page) => page.request('session/set_title', data), NOT_FOUND],
  ])('the session continues after an error that %s', async (_, send, error) => {
    const { editor, fail, runTurn } = await twoPages()
    await fail(send, error)
    await runTurn(editor)
    expect(editor.resyncReasons).toEqual([])
  })

  test('a session that the agent has only mentioned needs no load', async () => {
    const { agent, editor, tab, fail } = await twoPages()
    await tab.close()
    await flush()
    const data = { sessionId: 'other' }
    const send = (method: string) => fail(() => editor.request(method, data), { ...NOT_FOUND, data })
    await send('session/set_mode')
    agent.update({ sessionUpdate: 'session_info_update', title: 'Other' }, 'other')
    await flush()
    await send('session/set_mode')
    await send('session/prompt')
  })

  test('a session with work continues', async () => {
    const { tab, fail } = await twoPages()
    void prompt(tab)
    await flush()
    await fail((page) => setOption(page, 'default'), NOT_FOUND)
    expect([tab.resyncReasons, tab.isWorking]).toEqual([[], true])
  })

  // Every agent of version 2 can load.
  if (setup.version === 2) return
  test('the session continues if the agent cannot load it', async () => {
    const { editor, fail, runTurn } = await twoPages({ canLoad: false })
    await fail(prompt, NOT_FOUND)
    await runTurn(editor)
  })
})
