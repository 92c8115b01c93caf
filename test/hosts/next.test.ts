import { connect } from 'node:net'
import type { Browser, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import REPLY from '../../examples/next/lib/reply.json'
import { describeInBrowser, faultsOf, launchBrowser, lowContrastOf, overflowOf } from '../demo/browser.ts'
import { usePackedProject } from '../package/support/project.ts'
import { AFTER_SIGTERM, buildApp, GATED_PACE, startApp } from './next-app.ts'
import { BUILD_MS, describeHost } from './support.ts'

const WORDS = REPLY.split(/(?= )/)
const QUESTION = 'Hello <b>there</b>'
const PATIENCE = { timeout: 40_000 }

const press = (page: Page, name: string) => page.getByRole('button', { name }).click()
const follow = (page: Page, name: string) => page.getByRole('link', { name }).click()
const textsOf = (page: Page, selector: string) =>
  expect.poll(() => page.locator(selector).allTextContents(), PATIENCE)
const expectWords = (page: Page, count: number) =>
  textsOf(page, 'li').toEqual([QUESTION, WORDS.slice(0, count).join('')])

async function expectCounts(page: Page, { calls = 1, words = WORDS.length, completed = 0, stopped = 0 }) {
  await textsOf(page, 'dd').toEqual([calls, words, completed, stopped].map(String))
}

async function expectWholeResponseOfOneCall(page: Page): Promise<void> {
  await expectWords(page, WORDS.length)
  await expectCounts(page, { completed: 1 })
  await page.locator('ol[aria-busy=false]').waitFor()
  await textsOf(page, '.notice').toEqual([])
}

async function send(page: Page): Promise<void> {
  await page.getByLabel('Message').fill(QUESTION)
  await press(page, 'Send')
}

async function leaveChat(page: Page): Promise<void> {
  await follow(page, 'Activity')
  await page.locator('.narrow .live').waitFor()
}

function isListening(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1')
  return new Promise<boolean>((resolve) => {
    socket.on('connect', () => resolve(true)).on('error', () => resolve(false))
  }).finally(() => socket.destroy())
}

describeHost('the Next.js example', () => {
  describeInBrowser('ten words into a response', () => {
    const project = usePackedProject()
    let folder: string
    let browser: Browser
    let app: Awaited<ReturnType<typeof startApp>>
    let page: Page
    let faults: string[]

    async function signIn(user: string): Promise<Page> {
      const page = await (await browser.newContext({ baseURL: app.proxy.url })).newPage()
      await page.goto('/')
      await page.getByLabel('Name').fill(user)
      await press(page, 'Sign in')
      await page.locator('.live').waitFor()
      return page
    }

    async function openSecondTab(): Promise<Page> {
      const tab = await page.context().newPage()
      await tab.goto('/')
      await expectWords(tab, 10)
      return tab
    }

    async function terminateAndFinish(): Promise<void> {
      app.server.terminate()
      await expect.poll(() => isListening(app.server.port), PATIENCE).toBe(false)
      app.allowWords(Infinity)
      expect(await app.server.exited).toBe(AFTER_SIGTERM)
    }

    beforeAll(async () => {
      folder = await buildApp(project(), { 'lib/pace.ts': GATED_PACE })
      browser = await launchBrowser()
    }, BUILD_MS)

    afterAll(() => browser?.close())

    beforeEach(async () => {
      app = await startApp(folder)
      page = await signIn('guest')
      faults = faultsOf(page, (text) => /net::ERR_/.test(text))
      await send(page)
      app.allowWords(10)
      await expectWords(page, 10)
    })

    afterEach(async () => {
      for (const context of browser.contexts()) await context.close()
      // An expired login and a stopped run are logged with their status.
      expect(faults.filter((text) => !/\b(401|410)\b/.test(text))).toEqual([])
      expect(app.server.output()).not.toMatch(/error|⨯/i)
    })

    test.each<[string, () => unknown]>([
      ['a connection reset', () => app.proxy.cut()],
      ['the Disconnect button', () => press(page, 'Disconnect')],
      ['a reload', () => page.reload()],
      ['a link away and back', () => leaveChat(page).then(() => follow(page, 'Chat'))],
      ['a link away and the Back button', () => leaveChat(page).then(() => page.goBack())],
    ])('survives %s, twice', async (_, interrupt) => {
      for (const words of [20, 30]) {
        await interrupt()
        app.allowWords(10)
        await expectWords(page, words)
      }
      app.allowWords(Infinity)
      await expectWholeResponseOfOneCall(page)
    })

    test('renders no blank message on the server for the running response', async () => {
      const html = await (await page.request.get('/')).text()
      expect(html.match(/<li class="\w+"/g)).toEqual(['<li class="user"'])
    })

    test('lets a second tab read along, even after the first has left', async () => {
      const tab = await openSecondTab()
      await leaveChat(page)
      app.allowWords(Infinity)
      await expectWholeResponseOfOneCall(tab)
      await page.goBack()
      await expectWholeResponseOfOneCall(page)
    })

    test.each(['first', 'second'])(
      'stops the model from the %s tab, and saves the partial text',
      async (which) => {
        const tab = await openSecondTab()
        const [stopper, watcher] = which === 'first' ? [page, tab] : [tab, page]
        await press(stopper, 'Stop')
        await expectCounts(stopper, { words: 10, stopped: 1 })
        await textsOf(watcher, '.notice').toEqual(['This response was stopped in another tab.'])
        await textsOf(stopper, '.notice').toEqual([])
        await page.reload()
        await expectWords(page, 10)

        app.allowWords(Infinity)
        await page.locator('.live').waitFor()
        await send(page)
        await textsOf(page, '.assistant').toEqual([WORDS.slice(0, 10).join(''), REPLY])
        await expectCounts(page, { calls: 2, words: 10 + WORDS.length, completed: 1, stopped: 1 })
      },
    )

    test('keeps the turns of two tabs that ask alternately', async () => {
      const second = await openSecondTab()
      app.allowWords(Infinity)
      await expectWholeResponseOfOneCall(page)
      await send(second)
      await textsOf(second, 'li').toEqual([QUESTION, REPLY, QUESTION, REPLY])
      await send(page)
      await expectCounts(page, { calls: 3, words: 3 * WORDS.length, completed: 3 })
      await page.reload()
      await textsOf(page, 'li').toEqual([QUESTION, REPLY, QUESTION, REPLY, QUESTION, REPLY])
    })

    test('reports an expired login, and continues after a new one', async () => {
      await press(page, 'Expire the login')
      await textsOf(page, '.notice').toEqual(['Your login has expired. Sign in again'])
      app.allowWords(10)
      await send(page)
      await follow(page, 'Sign in again')
      await press(page, 'Sign in')
      await expectWords(page, 20)
      app.allowWords(Infinity)
      await expectWholeResponseOfOneCall(page)
    })

    test('refuses other users and bad requests, without harm to the response', async () => {
      const { request } = await signIn('other')
      const stream = '/api/chat/chat-guest/stream'
      expect([204, 404]).toContain((await request.get(stream)).status())
      expect(await (await request.get('/api/chat/chat-guest')).json()).toEqual([])
      expect((await fetch(app.server.url + stream)).status).toBe(401)
      expect((await fetch(`${app.server.url}//`, { redirect: 'manual' })).status).toBe(308)
      const invalid = await request.post('/api/chat', { data: '{', headers: { 'idempotency-key': 'key' } })
      expect(invalid.status()).toBe(400)
      app.allowWords(Infinity)
      await expectWholeResponseOfOneCall(page)
    })

    test('finishes the response and exits on SIGTERM with streams open, and the state reconnects', async () => {
      // An EventSource retries without backoff, so it would keep a keep-alive connection busy forever.
      await page.evaluate(
        () => new Promise((resolve) => new EventSource('/api/activity').addEventListener('open', resolve)),
      )
      await terminateAndFinish()
      await expectWholeResponseOfOneCall(page)
      await textsOf(page, 'output').toEqual(['reconnecting'])
      await app.restart()
      await textsOf(page, 'output').toEqual(['live'])
      await page.reload()
      await expectWholeResponseOfOneCall(page)
    })

    test('finishes and saves a response that nobody is reading on SIGTERM', async () => {
      await page.goto('about:blank')
      app.proxy.cut()
      await terminateAndFinish()
      await app.restart()
      await page.goto('/')
      await expectWholeResponseOfOneCall(page)
    })

    test('is readable on a phone, light and dark', async () => {
      await page.setViewportSize({ width: 390, height: 844 })
      for (const colorScheme of ['light', 'dark'] as const) {
        await page.emulateMedia({ colorScheme })
        expect(await overflowOf(page)).toBeLessThanOrEqual(0)
        expect(await lowContrastOf(page)).toEqual([])
      }
    })
  })
})
