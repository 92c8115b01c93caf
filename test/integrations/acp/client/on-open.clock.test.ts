import * as fc from 'fast-check'
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { fakeBrowser } from '../../../support/client/fake-browser.ts'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { PROPERTY_TIMEOUT, runs } from '../../../support/runs.ts'
import { Deployment, SETUPS } from '../support/deployment.ts'
import { delayOpening, deploy, isOpen, passSeconds } from '../support/scenes.ts'

beforeEach(() => void fakeClock())

describe.each(SETUPS)('version $version over $transport', (setup) => {
  test('onOpen is called once connected, and once after a disconnect', async () => {
    const page = await deploy(setup).site.create()
    expect(page.notices).toEqual(['open'])
    page.network.goOffline()
    await passSeconds(2)
    page.network.goOnline()
    await passSeconds(2)
    expect(page.notices.join()).toMatch(/^open(,retry)+,open$/)
  })

  test.each([Infinity, 0])(
    'onRetry is called when the browser goes offline, and onOpen when it is back (maxRetries: %d)',
    async (maxRetries) => {
      const browser = fakeBrowser()
      onTestFinished(() => void vi.unstubAllGlobals())
      const page = await deploy(setup).site.create({ stream: { maxRetries } })
      page.network.goSilent()
      browser.goOffline()
      await passSeconds(1)
      expect(page.notices.join()).toMatch(/^open(,retry)+$/)
      await passSeconds(3)
      page.network.goOnline()
      browser.goOnline()
      await passSeconds(2)
      expect(page.notices.join()).toMatch(/^open(,retry)+,open$/)
      await page.close()
      expect(browser.listeners()).toBe(0)
    },
  )

  test('onOpen waits until the session is open again', async () => {
    const { site, agent } = deploy(setup)
    const page = await site.create()
    delayOpening(agent, 5000)
    await site.restart()
    await passSeconds(4)
    expect(page.notices.join()).toMatch(/^open(,retry)+$/)
    await passSeconds(4)
    expect(page.notices.join()).toMatch(/^open(,retry)+,open$/)
  })

  test('onOpen is not called for a client that has ended', async () => {
    const page = await deploy(setup).site.create()
    page.network.goOffline()
    await passSeconds(1)
    page.unload()
    await passSeconds(2)
    expect(page.notices.join()).toMatch(/^open(,retry)+$/)
  })

  test(
    'on a client that recovers, every onRetry is followed by an onOpen',
    async () => {
      const fault = fc.constantFrom('offline', 'online', 'restart', 'lock', 'prompt', 'drop a request')
      const plans = fc.array(fc.tuple(fault, fc.constantFrom(0, 100, 1000, 4000)), {
        minLength: 1,
        maxLength: 8,
      })
      const property = fc.asyncProperty(plans, async (plan) => {
        const site = new Deployment(setup, { sessionGraceMs: 2000, connectionGraceMs: 6000 })
        const left = { locks: 0, drops: 0 }
        site.agent.intercept = (message) => {
          if (!isOpen(message) || left.locks-- <= 0) return false
          site.agent.send({ id: message.id, error: { code: -32603, message: 'Locked' } })
          return true
        }
        try {
          const page = await site.create()
          page.network.drops = () => left.drops-- > 0
          for (const [step, ms] of plan) {
            if (step === 'offline') page.network.goOffline()
            else if (step === 'online') page.network.goOnline()
            else if (step === 'restart') await site.restart()
            else if (step === 'lock') left.locks = 2
            else if (step === 'prompt') void page.prompt('go')
            else left.drops = 1
            await passWithTurns(ms)
          }
          page.network.goOnline()
          await passSeconds(10)
          // The client gives up after several short connections in a row.
          fc.pre(!page.errors.some((error) => error instanceof Error))
          expect(page.notices.at(-1)).toBe('open')
        } finally {
          await site.close()
        }
      })
      await fc.assert(property, runs(20))
    },
    PROPERTY_TIMEOUT,
  )
})

test('onOpen waits for the stream of every session', async () => {
  const page = await deploy({ version: 1, transport: 'HTTP' }).site.create()
  page.network.drops = ({ headers }) => new Headers(headers).has('Acp-Session-Id')
  page.network.goOffline()
  page.network.goOnline()
  await passSeconds(3)
  expect(page.notices.join()).toMatch(/^open(,retry)+$/)
})
