import type { Browser, BrowserContext, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { createGate, type Gate } from '../support/gate.ts'
import { startGatedAcp, THOUGHT_WORDS } from './acp.ts'
import { describeInBrowser, expectReadable, faultsOf, launchBrowser } from './browser.ts'
import { endAll, type Served } from './demo.ts'

const PATIENCE = { timeout: 60_000 }

describeInBrowser('the page with ten sessions', () => {
  let browser: Browser
  let context: BrowserContext
  let served: Served
  let gate: Gate
  let faults: string[]

  beforeAll(async () => {
    browser = await launchBrowser()
  })

  afterAll(async () => {
    await browser?.close()
  })

  beforeEach(async () => {
    gate = await createGate()
    gate.allow(10 * THOUGHT_WORDS)
    served = await startGatedAcp(gate)
    context = await browser.newContext()
    faults = []
  })

  afterEach(async () => {
    await context.close()
    await served.stop()
    endAll()
    expect(faults).toEqual([])
  })

  const open = async (url = `${served.url}/sessions.html`): Promise<Page> => {
    const page = await context.newPage()
    faults = faultsOf(page, () => false)
    await page.goto(url)
    await page.locator('#send:enabled').waitFor(PATIENCE)
    return page
  }
  /** What each session shows of the agent's sentences: their numbers. */
  const sentences = async (page: Page) => {
    const texts = await page.locator('.response').allTextContents()
    return texts.map((text) => text.match(/^\d+(?=\.)/gm)?.map(Number))
  }
  const allow = (page: Page, session: number) =>
    page.locator('article').nth(session).locator('button').first().click(PATIENCE)
  const waitForWords = (page: Page, words: string, count: number) =>
    expect.poll(() => page.locator('.response', { hasText: words }).count(), PATIENCE).toBe(count)

  it('resumes all turns after a reload, and in a second tab, which can grant permissions', async () => {
    const page = await open()
    await page.click('#send')
    await expect.poll(() => page.locator('.choices').count(), PATIENCE).toBe(10)
    for (let session = 0; session < 9; session++) await allow(page, session)
    await gate.holds(9)
    gate.allow(9)
    await waitForWords(page, '1.', 9)
    await page.reload()
    await page.locator('#send:enabled').waitFor(PATIENCE)

    const second = await open(page.url())
    await allow(second, 9)
    await page.locator('.choices').waitFor({ state: 'detached', ...PATIENCE })
    gate.allow(Infinity)
    await waitForWords(page, '12.', 10)
    await waitForWords(second, '12.', 10)
    const whole = Array.from({ length: 12 }, (_, index) => index + 1)
    for (const tab of [page, second]) {
      await expect.poll(() => sentences(tab), PATIENCE).toEqual(Array.from({ length: 10 }, () => whole))
      expect(await tab.locator('.user').count()).toBe(10)
    }
  })

  it('starts no turn for spaces, and one in each session for a double click', async () => {
    gate.allow(Infinity)
    const page = await open()
    for (const text of ['  ', 'Once']) {
      await page.fill('#prompt', text)
      await page.dblclick('#send')
    }
    for (let session = 0; session < 10; session++) await allow(page, session)
    await waitForWords(page, '12.', 10)
    await page.locator('#send:enabled').waitFor(PATIENCE)
    expect(await page.locator('.user').allTextContents()).toEqual(Array(10).fill('Once'))
  })

  it('shows a prompt that waits for the server, and keeps its text across a reload', async () => {
    const page = await open()
    // The browser reports each attempt to reconnect.
    faults = faultsOf(page, (text) => text.includes('WebSocket'))
    await context.setOffline(true)
    await page.locator('#state', { hasText: 'Reconnecting' }).waitFor(PATIENCE)
    await page.fill('#prompt', 'Later')
    await page.click('#send')
    expect(await page.locator('.waiting').allTextContents()).toEqual(Array(10).fill('LaterWaiting…'))
    await context.setOffline(false)
    await expect.poll(() => page.locator('.user').count(), PATIENCE).toBe(10)
    expect(await page.locator('.waiting').count()).toBe(0)
    await page.reload()
    await page.locator('#send:enabled').waitFor(PATIENCE)
    expect(await page.inputValue('#prompt')).toBe('Later')
  })

  it('still shows a waiting prompt after a reload, until the conversation has it', async () => {
    const page = await open()
    faults = faultsOf(page, (text) => text.includes('WebSocket'))
    await page.routeWebSocket('**/acp', (socket) => {
      const server = socket.connectToServer()
      socket.onMessage((text) => {
        if (!isLosing || !`${text}`.includes('"session/prompt"')) server.send(text)
      })
    })
    let isLosing = true
    await page.reload()
    await page.locator('#send:enabled').click(PATIENCE)
    await page.reload()
    await page.locator('#send:enabled').waitFor(PATIENCE)
    expect(await page.locator('.waiting', { hasText: 'before the reload' }).count()).toBe(10)
    isLosing = false
    await page.click('#send')
    await expect.poll(() => page.locator('.user').count(), PATIENCE).toBe(10)
    await page.reload()
    await page.locator('#send:enabled').waitFor(PATIENCE)
    expect(await page.locator('.waiting').count()).toBe(0)
  })

  it('is linked from the first page in a narrow window, and back', async () => {
    const page = await open()
    await page.setViewportSize({ width: 360, height: 700 })
    await page.getByRole('link', { name: 'Disconnect demo' }).click()
    await page.getByRole('link', { name: 'Ten sessions' }).click()
    await page.locator('#send:enabled').waitFor(PATIENCE)
    expect(await page.locator('article').count()).toBe(10)
  })

  it('fits every window width and has readable contrast in both color schemes', async () => {
    const page = await open()
    await page.click('#send')
    await page.locator('.choices button').first().waitFor(PATIENCE)
    await expectReadable(page, 'asking')
  })
})
