import { describe, expect, onTestFinished, test } from 'vitest'
import { Deployment, type DeploymentOptions, SETUPS } from '../integrations/acp/support/deployment.ts'
import type { Page } from '../integrations/acp/support/page.ts'
import { Tab } from '../integrations/acp/support/tab.ts'
import { until } from '../support/until.ts'
import { RELEASES } from './fixtures.ts'
import { ORDERS, useVersions } from './rolling-deploy.ts'

const packageOf = useVersions()

const shows = (page: Page, text: string) =>
  expect.poll(() => page.text, { interval: 1, timeout: 10_000 }).toBe(text)

describe.each(ORDERS)('%s clients with the %s bridge', (clients, bridge) => {
  describe.each(SETUPS)('version $version over $transport', (setup) => {
    async function startTurn(options?: DeploymentOptions) {
      const site = new Deployment(setup, {
        clients: packageOf(clients).acp,
        createBridge: packageOf(bridge).acp.createAcpBridge,
        retryMs: 1,
        ...options,
      })
      onTestFinished(() => site.close())
      const { agent } = site
      const page = await site.create()
      const response = page.prompt('go')
      await until(() => agent.isWorking)
      agent.say('one ')
      await shows(page, '[go]one ')
      return { site, agent, page, response }
    }

    async function expectNextTurn({ agent }: Deployment, page: Page): Promise<void> {
      const before = page.text
      const response = page.prompt('more')
      await until(() => agent.isWorking)
      agent.say('done')
      agent.finish()
      expect(await response).toHaveProperty('result')
      await shows(page, `${before}[more]done`)
      expect(page.errors).toEqual([])
    }

    test('a turn and its permission request survive a disconnect', async () => {
      const { site, agent, page, response } = await startTurn()
      page.network.goOffline()
      agent.say('two')
      const id = agent.requestPermission()
      page.network.goOnline()
      await until(() => page.pendingRequests.length === 1)
      page.select('yes')
      await until(() => agent.responsesTo(id).length === 1)
      agent.finish()
      expect(await response).toHaveProperty('result')
      expect(page.status).toMatchObject({ text: '[go]one two', resyncReasons: [] })
      await expectNextTurn(site, page)
    })

    test('a turn and its permission request survive a reload', async () => {
      const { site, agent, page } = await startTurn()
      const id = agent.requestPermission()
      const reloaded = await site.reload(page)
      await until(() => reloaded.pendingRequests.length === 1)
      expect(reloaded.status).toMatchObject({ text: '[go]one ', isWorking: true })
      reloaded.select('yes')
      await until(() => agent.responsesTo(id).length === 1)
      agent.finish()
      await until(() => !reloaded.isWorking)
      await expectNextTurn(site, reloaded)
      expect(agent.signals).toHaveLength(1)
    })

    test('a page shares its session with a page of the other release', async () => {
      const { site, agent, page } = await startTurn()
      const tab = await site.join({ clients: packageOf(bridge).acp })
      agent.finish()
      await until(() => !tab.isWorking)
      await expectNextTurn(site, tab)
      await shows(page, '[go]one [more]done')
    })

    test('a page that returns after the grace period catches up on a running turn', async () => {
      const { site, agent, page, response } = await startTurn({ sessionGraceMs: 20, connectionGraceMs: 20 })
      page.network.goOffline()
      await until(() => site.bridge.stats().connections === 0)
      agent.say('two')
      page.network.goOnline()
      await shows(page, '[go]one two')
      agent.finish()
      expect(await response).toHaveProperty('result')
      await expectNextTurn(site, page)
    })

    test('a page reloads after it has closed its connection', async () => {
      const { site, agent, page } = await startTurn()
      agent.finish()
      await until(() => !page.isWorking)
      await page.close()
      await until(() => site.bridge.stats().connections === 0)
      const reloaded = await site.reload(page)
      await shows(reloaded, '[go]one ')
      await expectNextTurn(site, reloaded)
    })

    test.each([bridge, clients])('a page survives a restart into the %s bridge', async (next) => {
      const { site, agent, page } = await startTurn()
      agent.finish()
      await until(() => !page.isWorking)
      await site.restart(packageOf(next).acp.createAcpBridge)
      await until(() => page.resyncReasons.includes('session_reopened'))
      expect(await page.open()).toHaveProperty('result')
      await shows(page, '[go]one ')
      await expectNextTurn(site, page)
      expect(agent.signals).toHaveLength(2)
    })
  })
})

describe.each(RELEASES)('attachSession with the %s bridge', (release) => {
  test.each(SETUPS)('shares a turn and its approval, in version $version over $transport', async (setup) => {
    const site = new Deployment(setup, { createBridge: packageOf(release).acp.createAcpBridge })
    const { agent } = site
    const tabs = [new Tab(site, setup)]
    onTestFinished(() => {
      for (const tab of tabs) tab.unload()
      return site.close()
    })
    const [first] = tabs as [Tab]
    const turn = first.session.prompt('go')
    await until(() => agent.isWorking)
    agent.say('one ')
    const second = new Tab(site, setup, { sessionId: await first.session.ready })
    tabs.push(second)
    first.network.goOffline()
    const id = agent.requestPermission()
    await until(() => second.dialogs.length === 1)
    second.dialogs[0]?.approve()
    await until(() => agent.responsesTo(id).length === 1)
    agent.say('two')
    agent.finish()
    first.network.goOnline()
    expect([await turn, first.text]).toEqual([{ state: 'idle', stopReason: 'end_turn' }, '[go]one two'])
    await until(() => second.text === first.text)
  })
})
