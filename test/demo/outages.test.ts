/**
 * `connectBus` and `serveSse` on their defaults, in a page whose path fails. `LONG_OUTAGES=1` runs the outages at their full length,
 * and prints how long the page took after each.
 */

import type { Browser } from 'playwright-core'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { pause, until } from '../support/until.ts'
import { describeInBrowser, launchBrowser } from './browser.ts'
import { Outage } from './outage.ts'

const isLong = Boolean(process.env.LONG_OUTAGES)

/** Publishes events that the page cannot get. A long outage also lasts its full time. */
async function missEvents({ service }: Outage, seconds: number): Promise<void> {
  for (let n = 0; n < 10; n++) service.bus.publish({ type: 'tick' })
  if (isLong) await pause(1000 * seconds)
}

describeInBrowser('a page is right again, without a gap and without an option,', () => {
  let browser: Browser

  beforeAll(async () => {
    browser = await launchBrowser()
  })

  afterAll(async () => {
    await browser?.close()
  })

  async function expectRight(outage: Outage, story: string[]): Promise<void> {
    const ms = await outage.untilRight()
    if (isLong) console.log(`${expect.getState().currentTestName}: ${ms} ms`)
    expect(await outage.story()).toEqual(story)
  }

  it('after a sleep, in which its path has died', async () => {
    const outage = await Outage.open(browser)
    outage.loseThePath()
    await missEvents(outage, 60)
    outage.bringThePathBack()
    // The lid is opened: timers that are due fire.
    if (!isLong) await outage.page.clock.fastForward(60_000)
    await expectRight(outage, ['events'])
  })

  it('after being offline', async () => {
    const outage = await Outage.open(browser)
    await outage.context.setOffline(true)
    outage.loseThePath()
    await outage.page.waitForFunction(() => !navigator.onLine)
    await missEvents(outage, 40)
    outage.bringThePathBack()
    await outage.context.setOffline(false)
    await expectRight(outage, ['events'])
  })

  it('after a cut, with events from another origin', async () => {
    const outage = await Outage.open(browser, { isCrossOrigin: true })
    outage.cut()
    await expectRight(outage, ['events'])
  })

  it('after a restart of the service behind a gateway that answers 502', async () => {
    const outage = await Outage.open(browser)
    await outage.service.stop()
    await until(() => outage.service.badGateways > 0, 'a 502', 30_000)
    await missEvents(outage, 15)
    await outage.service.start()
    await expectRight(outage, ['events', 'state_resync_required', 'events from 1'])
  })

  it('after a cut, with a token that was renewed', async () => {
    const outage = await Outage.open(browser, { hasTokens: true })
    outage.service.token = 'the second'
    outage.cut()
    await expectRight(outage, ['events'])
  })
})
