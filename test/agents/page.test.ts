/* The guide's page in Chromium, with real agents and the mock model. */

import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { describeInBrowser, expectReadable, launchBrowser } from '../demo/browser.ts'
import { eventually, PAGE_LIBRARIES, playScenes, startGuidePage, statusOf } from '../hosts/acp-page.ts'
import { FIRST_DEVICES, PHONE, playPhoneScene } from '../hosts/acp-phone.ts'
import { temporaryFolder } from '../hosts/support.ts'
import { link, usePackedProject } from '../package/support/project.ts'
import { close, createBlockingProxy, listen } from './loopback.ts'
import { MockModel } from './model.ts'
import { AGENT_VERSIONS, AGENTS, type Agent, configure, SKIPPED, STRICT_MODES } from './programs.ts'

describeInBrowser("the guide's page", () => {
  const project = usePackedProject()
  beforeAll(() => link(project(), ...PAGE_LIBRARIES))

  async function start(agent: Agent, device = {}) {
    const [home, cwd] = [await temporaryFolder(), await temporaryFolder()]
    const [model, proxy, browser] = [await MockModel.start(), createBlockingProxy(), await launchBrowser()]
    onTestFinished(async () => void (await Promise.all([model.close(), close(proxy), browser.close()])))
    model.cwd = cwd
    model.hold('endless', 1)
    const proxyUrl = `http://127.0.0.1:${await listen(proxy)}`
    const commandLine = configure(agent, { home, cwd, modelUrl: model.url, proxyUrl })
    const app = await startGuidePage(project(), browser, {
      version: agent.version,
      cwd,
      device,
      ...commandLine,
    })
    return { app, model }
  }

  describe.skipIf(SKIPPED)('with a real agent', { timeout: 240_000 }, () => {
    test.for(AGENTS.filter(({ name }) => name === 'claude' || name === 'qwen'))(
      'works with $name in version $version',
      async (agent) =>
        playScenes((await start({ ...agent, setting: 'permissive' })).app, {
          storesMode: agent.name === 'qwen',
        }),
    )

    test.for(FIRST_DEVICES)(
      "approves an editor's turn with Claude, if the %s connects first",
      async (first) => {
        const { app, model } = await start({ name: 'claude', offer: 1, version: 1 }, PHONE)
        model.cwd = await temporaryFolder()
        await playPhoneScene(app, first, model.cwd)
      },
    )

    test.for(AGENT_VERSIONS.filter(({ name }) => name in STRICT_MODES))(
      'shows the diff and the output of $name in version $version',
      async (agent) => {
        const { app } = await start(agent, PHONE)
        const tab = await app.openTab()
        const marked = () => tab.locator('[role=dialog] :is(.removed, .added)').allTextContents()
        async function allow(prompt: string, lines: string[]) {
          await tab.getByLabel('Prompt').fill(prompt)
          await tab.getByRole('button', { name: 'Send' }).tap()
          const button = tab
            .getByRole('dialog')
            .getByRole('button')
            .filter({ hasText: /^(Allow|Yes)(, proceed| once)?$/i })
          await button.waitFor()
          expect(await marked()).toEqual(lines)
          await button.tap()
          await statusOf(tab).toBe('Done.')
        }
        await allow('write say cat 3', ['+<b>cat</b>\n'])
        await allow('edit say cat 3', ['-<b>cat</b>\n', '+<i>cat</i>\n'])
        await allow('run say dog 3', [])
        await tab.reload()
        await statusOf(tab).toBe('Done.')
        await tab.locator('.tool summary').last().tap()
        await eventually(() => tab.locator('.tool[open] > div').textContent()).toMatch(
          /made\s+<u>dog<\/u>\s*(`|Execution Error|$)/,
        )
        await expectReadable(tab, 'with output')
        expect(app.errors).toEqual([])
        await app.stopServer()
      },
    )
  })
})
