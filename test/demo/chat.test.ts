import { fileURLToPath } from 'node:url'
import type { Browser, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest'
import { describeInBrowser, expectReadable, faultsOf, launchBrowser } from './browser.ts'
import { endAll, type Served, startServing } from './demo.ts'

const START = fileURLToPath(new URL('../../examples/chat/start.mjs', import.meta.url))
const PATIENCE = { timeout: 60_000 }
/** The last words of the whole answer. */
const LAST_WORDS = 'the fetch that it was given.'
const WORD_MS = 20

/** The model repeats the question word by word, so this one keeps a response running while a slow browser acts on it. */
const questionLasting = (ms: number) => 'word '.repeat(ms / WORD_MS)

describeInBrowser('the page of the chat example', () => {
  let browser: Browser
  let served: Served | undefined
  let page: Page
  let faults: string[]

  beforeAll(async () => {
    browser = await launchBrowser()
  })

  afterAll(async () => {
    await browser?.close()
  })

  afterEach(async () => {
    await page.context().close()
    await served?.stop()
    endAll()
    expect(faults).toEqual([])
  })

  const open = async () => {
    served = await startServing(process.execPath, [START], { PORT: '0', WORD_MS: `${WORD_MS}` })
    page = await (await browser.newContext({ viewport: { width: 1280, height: 844 } })).newPage()
    faults = faultsOf(page, (text) => /net::ERR_/.test(text))
    await page.goto(served.url)
    await page.locator('.empty').waitFor(PATIENCE)
  }
  const ask = async (question = 'Are you whole?') => {
    await page.fill('.composer input', question)
    await page.click('.composer button')
  }
  const waitForWords = (text: string, on = page) =>
    on.locator('.assistant', { hasText: text }).waitFor(PATIENCE)
  const waitForSuccess = (verb: string, nth = 0) =>
    page.locator(`.connections .${verb} code`, { hasText: /^2/ }).nth(nth).waitFor(PATIENCE)
  const answer = (on = page) => on.locator('.assistant').last().textContent()

  it('shows one answer of one run through cuts, a reload and a second tab', async () => {
    await open()
    await ask(questionLasting(15_000))
    await waitForWords('You wrote')
    for (let disconnects = 0; disconnects < 3; disconnects++) {
      await page.click('#cut')
      await waitForSuccess('resume', disconnects)
    }
    await page.reload()
    const second = await page.context().newPage()
    await second.goto(page.url())
    await Promise.all([waitForWords(LAST_WORDS), waitForWords(LAST_WORDS, second)])
    expect(await answer()).toBe(await answer(second))
    expect(await answer()).toContain('Run 1 of the handler')

    // What the server has kept of it is the same.
    await page.locator('#stop:disabled').waitFor(PATIENCE)
    const joined = await answer()
    await page.reload()
    await waitForWords(LAST_WORDS)
    expect(await answer()).toBe(joined)
  })

  it('stops an answer, also one that was joined after a reload', async () => {
    await open()
    await ask(questionLasting(3 * PATIENCE.timeout))
    await waitForWords('You wrote')
    await page.reload()
    await waitForWords('You wrote')
    await page.click('#stop')
    await page.locator('#stop:disabled').waitFor(PATIENCE)
    await waitForSuccess('stop')
    await page.reload()
    await page.locator('.connections', { hasText: 'No response' }).waitFor(PATIENCE)
    expect((await page.locator('.assistant').allTextContents()).join()).not.toContain(LAST_WORDS)
  })

  it('fits every window width and has readable contrast in both color schemes', async () => {
    await open()
    await ask()
    await waitForWords('Looked at the server')
    await expectReadable(page, 'responding')
  })
})
