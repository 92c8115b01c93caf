/** `resumable-bus/ai-sdk` in Chromium, with the SDK's package for each framework. */

import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { build, type Plugin } from 'esbuild'
import express from 'express'
import type { Browser, Page } from 'playwright-core'
import { compile, compileModule } from 'svelte/compiler'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { toNodeHandler } from '../../src/server/node/index.ts'
import { chatSite, textOf } from '../integrations/ai-sdk/site.ts'
import { describeInBrowser, launchBrowser } from './browser.ts'

const svelte: Plugin = {
  name: 'svelte',
  setup(build) {
    build.onLoad({ filter: /\.svelte(\.js)?$/ }, async ({ path: filename }) => {
      const compiler = filename.endsWith('.js') ? compileModule : compile
      return { contents: compiler(await readFile(filename, 'utf8'), { filename }).js.code }
    })
  },
}

/** `toggle()` unmounts or mounts the chat, as a router does. */
async function bundle(file: string): Promise<string> {
  const contents = `
    import { show } from './chat-pages/${file}'
    let hide
    window.toggle = () => void (hide = hide ? void hide() : show(document.querySelector('main')))
    toggle()`
  const { outputFiles } = await build({
    stdin: { contents, resolveDir: import.meta.dirname },
    alias: { 'resumable-bus/ai-sdk': join(import.meta.dirname, '../../src/integrations/ai-sdk/index.ts') },
    conditions: ['svelte'],
    plugins: [svelte],
    bundle: true,
    format: 'esm',
    jsx: 'automatic',
    write: false,
  })
  return outputFiles[0]?.text ?? ''
}

const click = (page: Page, name: string) => page.getByRole('button', { name }).click()
const shows = (page: Page, text: string) => expect.poll(() => page.textContent('p')).toBe(text)
const errorOf = (page: Page) => expect.poll(() => page.textContent('output'))

async function ask(page: Page, text: string): Promise<void> {
  await page.fill('input', text)
  await click(page, 'Send')
}

describeInBrowser('a chat', () => {
  let browser: Browser
  beforeAll(async () => {
    browser = await launchBrowser()
  })
  afterAll(() => browser?.close())

  describe.each([
    ['React', 'react.jsx', ''],
    ['React with `resume: true`', 'react.jsx', '?resume'],
    ['Vue', 'vue.js', ''],
    ['Svelte', 'svelte.js', ''],
  ])('in %s', (_, file, query) => {
    let script: string
    beforeAll(async () => {
      script = await bundle(file)
    })

    async function start() {
      const site = chatSite()
      const html = (user = 'ann') =>
        `<body data-user="${user}"><input><main></main><script type="module" src="page.js"></script>`
      const server = express()
        .get('/', (req, res) => void res.send(html(req.headers.cookie?.replace('user=', ''))))
        .get('/page.js', (_, res) => void res.type('js').send(script))
        .use('/api', toNodeHandler(site.handle))
        .listen(0, '127.0.0.1')
      await once(server, 'listening')
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
      const context = await browser.newContext()
      const errors: Error[] = []
      context.on('weberror', (error) => errors.push(error.error()))
      onTestFinished(async () => {
        await context.close()
        await site.close()
        server.close().closeAllConnections()
        expect(errors).toEqual([])
      })
      async function open(): Promise<Page> {
        const page = await context.newPage()
        await page.goto(url + query)
        return page
      }
      const logIn = (value: string) => context.addCookies([{ name: 'user', value, url }])
      return { ...site, open, logIn, page: await open() }
    }

    it('survives a reload and navigation, in one run', async () => {
      const { page, hold, release, signals } = await start()
      hold()
      await ask(page, 'Q1')
      await shows(page, 'Q1 A1')
      await page.reload()
      await shows(page, 'Q1 A1')
      await page.evaluate('toggle()')
      await page.locator('p').waitFor({ state: 'detached' })
      await page.evaluate('toggle()')
      await shows(page, 'Q1 A1')
      release()
      await ask(page, 'Q2')
      await shows(page, 'Q1 A1. Q2 A2.')
      expect(signals.map(({ aborted }) => aborted)).toEqual([false, false])
    })

    it.each(['its own tab', 'a second tab'])('stops from %s', async (where) => {
      const { page, open, hold, release, signals, saved } = await start()
      hold()
      await ask(page, 'Q1')
      await shows(page, 'Q1 A1')
      const tab = where === 'its own tab' ? page : await open()
      await shows(tab, 'Q1 A1')
      await click(tab, 'Stop')
      await expect.poll(() => [signals[0]?.aborted, textOf(saved())]).toEqual([true, 'Q1 A1'])
      await errorOf(page).toMatch(tab === page ? /^$/ : /run_stopped/)
      release()
      await ask(tab, 'Q2')
      await shows(tab, 'Q1 A1 Q2 A2.')
    })

    it('keeps an approval and its continuation across reloads', async () => {
      const { page, hold, release, payments } = await start()
      await ask(page, 'pay')
      await page.locator('button:enabled', { hasText: 'Approve' }).waitFor()
      await page.locator('button:enabled', { hasText: 'Send' }).waitFor()
      await page.reload()
      hold()
      await click(page, 'Approve')
      await shows(page, 'pay pay.done')
      await page.reload()
      await shows(page, 'pay pay.done')
      release()
      await shows(page, 'pay pay.done.')
      expect(payments).toEqual([5])
    })

    it('pays once if two tabs approve', async () => {
      const { page, open, payments, saved } = await start()
      await ask(page, 'pay')
      await expect.poll(() => textOf(saved())).toBe('pay pay.')
      const tabs = [page, await open()]
      for (const tab of tabs) await tab.locator('button:enabled', { hasText: 'Approve' }).waitFor()
      await Promise.all(tabs.map((tab) => click(tab, 'Approve')))
      const errors = async () => (await Promise.all(tabs.map((tab) => tab.textContent('output')))).sort()
      await expect.poll(errors).toEqual(['', expect.stringContaining('Reload')])
      for (const tab of tabs) await tab.reload()
      for (const tab of tabs) await shows(tab, 'pay pay.done.')
      expect(payments).toEqual([5])
    })

    it.each([
      ['a change of account', 'another user', 'bob'],
      ['its deletion', 'is gone', 'ann'],
    ])('saves nothing after %s, and works after the advised reload', async (_, message, user) => {
      const { page, logIn, rows, saved } = await start()
      await ask(page, 'Q1')
      await expect.poll(() => textOf(saved())).toBe('Q1 A1.')
      if (user === 'bob') await logIn(user)
      else rows.clear()
      await ask(page, 'Q2')
      await errorOf(page).toContain(message)
      expect(saved(user)).toEqual([])
      await page.reload()
      await ask(page, 'Q3')
      await shows(page, 'Q3 A3.')
    })
  })
})
