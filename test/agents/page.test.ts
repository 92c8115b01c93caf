/* The guide's page in Chromium, with real agents and the mock model. */

import { beforeAll, onTestFinished, test } from 'vitest'
import { describeInBrowser, launchBrowser } from '../demo/browser.ts'
import { playScenes, startGuidePage } from '../hosts/acp-page.ts'
import { temporaryFolder } from '../hosts/support.ts'
import { link, usePackedProject } from '../package/support/project.ts'
import { close, createBlockingProxy, listen } from './loopback.ts'
import { MockModel } from './model.ts'
import { AGENTS, configure, SKIPPED } from './programs.ts'

describeInBrowser("the guide's page", () => {
  const project = usePackedProject()
  beforeAll(() => link(project(), 'express', 'ws', '@agentclientprotocol/sdk'))

  const agents = AGENTS.filter(({ name }) => name === 'claude' || name === 'qwen')
  test.skipIf(SKIPPED).for(agents)(
    'works with $name in version $version',
    { timeout: 240_000 },
    async (agent) => {
      const [home, cwd] = [await temporaryFolder(), await temporaryFolder()]
      const [model, proxy, browser] = [await MockModel.start(), createBlockingProxy(), await launchBrowser()]
      onTestFinished(async () => void (await Promise.all([model.close(), close(proxy), browser.close()])))
      model.cwd = cwd
      model.hold('endless', 1)
      const proxyUrl = `http://127.0.0.1:${await listen(proxy)}`
      const commandLine = configure({ ...agent, isPermissive: true }, { home, modelUrl: model.url, proxyUrl })
      await playScenes(
        await startGuidePage(project(), browser, { version: agent.version, cwd, ...commandLine }),
      )
    },
  )
})
