/** The page of docs/guides/acp.md after an outage that outlasts its grace period. */

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { expect, test } from 'vitest'
import { createGate } from '../support/gate.ts'
import { conversationOf, describeGuidePage, eventually, type GuidePage, send, statusOf } from './acp-page.ts'

async function expire(app: GuidePage) {
  app.goOffline()
  await eventually(async () => app.serverOutput()).toContain("'expired'")
}

/** Waits until the prompt has settled. */
async function formOf(tab: Page) {
  await tab.locator('[name=send]:enabled').waitFor()
  return {
    input: await tab.getByLabel('Prompt').inputValue(),
    problem: await tab.locator('output').textContent(),
  }
}

describeGuidePage('outages', (startPage) => {
  const start = (version: number) => startPage(version, { sessionGraceMs: 100 })
  const LOST = expect.stringContaining('connection was lost')

  async function playOffline(app: GuidePage, script: object) {
    const gate = await createGate()
    await writeFile(join(app.cwd, 'script.json'), JSON.stringify({ ...script, gate: gate.url }))
    const tab = await app.openTab()
    await send(tab, 'play')
    await gate.holds(1)
    await expire(app)
    gate.allow(1)
    await gate.holds(1)
    app.goOnline()
    return tab
  }

  test.each([1, 2])('in version %i, a missed request shows the diff of its tool call', async (version) => {
    const diff =
      version === 1
        ? { path: '/gone', oldText: 'a\n', newText: '' }
        : {
            changes: [{ operation: 'delete', path: '/gone' }],
            patch: { format: 'git_patch', text: '@@ -1 +0,0 @@\n-a\n' },
          }
    const sessionUpdate = version === 1 ? 'tool_call' : 'tool_call_update'
    const earlier = [
      { sessionUpdate, toolCallId: 'call', title: 'Edit', content: [{ type: 'diff', ...diff }] },
    ]
    const tab = await playOffline(await start(version), { earlier, toolCall: {} })
    expect(await tab.getByRole('dialog').textContent()).toContain('-a\n/goneAllow')
  })

  test.each([1, 2])('in version %i, a prompt whose turn has finished is not given back', async (version) => {
    const updates = [
      { sessionUpdate: 'agent_message_chunk', messageId: 'reply', content: { type: 'text', text: 'Played' } },
    ]
    const app = await start(version)
    await writeFile(join(app.cwd, 'acknowledges-late'), '')
    const tab = await playOffline(app, { updates })
    expect(await formOf(tab)).toEqual({ input: '', problem: '' })
    await eventually(() => conversationOf(tab)).toEqual(['play', 'Played'])
  })

  test("a prompt whose turn has failed is given back with the agent's error", async () => {
    const tab = await playOffline(await start(1), { error: 'Out of credit' })
    expect(await formOf(tab)).toEqual({ input: 'play', problem: '' })
    await statusOf(tab).toContain('The last turn failed: Out of credit')
  })

  test.each([1, 2])('in version %i, a repeated prompt that never arrived is given back', async (version) => {
    const app = await start(version)
    const tab = await app.openTab()
    await send(tab, 'say more')
    await statusOf(tab).toBe('Done.')
    app.silence()
    await send(tab, 'say more')
    await tab.locator('[name=send]:disabled').waitFor()
    await expire(app)
    app.goOnline()
    expect(await formOf(tab)).toEqual({ input: 'say more', problem: LOST })
  })

  test('a prompt is given back if the history cannot be loaded', async () => {
    const app = await start(1)
    const tab = await app.openTab()
    await send(tab, 'say endless')
    await tab.getByText('endless1').waitFor()
    await app.stopServer()
    await writeFile(join(app.cwd, 'lacks-load'), '')
    await app.startServer()
    expect(await formOf(tab)).toEqual({ input: 'say endless', problem: LOST })
  })
})
