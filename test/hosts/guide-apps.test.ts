/** The complete apps of examples/recipes/notifications and docs/guides/acp.md, as printed, in Chromium. */

import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { describeInBrowser, launchBrowser } from '../demo/browser.ts'
import { link, ROOT, usePackedProject } from '../package/support/project.ts'
import { recipeFile } from '../support/manual/printed.ts'
import { chaosProxy } from '../support/network/chaos-proxy.ts'
import { PAGE_LIBRARIES, startGuidePage } from './acp-page.ts'
import { describeOnNode24, serve } from './support.ts'
import { typeCheck } from './tutorial-project.ts'

const eventually = <Value>(read: () => Promise<Value>) => expect.poll(read, { timeout: 30_000 })

describeOnNode24('the apps of the guides', () => {
  describeInBrowser('in Chromium', () => {
    const project = usePackedProject()
    let browser: Browser
    beforeAll(async () => {
      await link(project(), 'fastify', ...PAGE_LIBRARIES)
      await mkdir(join(project().directory, 'public'))
      browser = await launchBrowser()
    })
    afterAll(() => browser?.close())

    async function buildApp(files: Record<string, string>, entry: string, outfile: string): Promise<void> {
      const { directory } = project()
      for (const [name, text] of Object.entries(files)) await writeFile(join(directory, name), text)
      await build({ absWorkingDir: directory, entryPoints: [entry], bundle: true, format: 'esm', outfile })
    }

    test('notifications are private, survive a crash and a reload, and stop at logout', async () => {
      await buildApp(
        {
          'server.ts': recipeFile('notifications/server.ts'),
          'page.ts': recipeFile('notifications/page.ts'),
        },
        'page.ts',
        'page.js',
      )
      const typeRoots = join(import.meta.dirname, 'node_modules/@types') // new enough for node:sqlite
      const flags = '--strict --noEmit --skipLibCheck --module nodenext --types node'.split(' ')
      await typeCheck(project(), ...flags, '--typeRoots', typeRoots, 'page.ts')
      const start = () => serve(project().directory, ['server.ts'])
      let server = await start()
      const post = (path: string, body: object, cookie = '') =>
        fetch(server.url + path, {
          method: 'POST',
          headers: { cookie, 'content-type': 'application/json' },
          body: JSON.stringify(body),
        })
      expect((await post('/login', { user: 'alice', password: 'wrong' })).status).toBe(401)
      expect((await post('/notify', { to: 'bob', text: 'Anonymous' })).status).toBe(401)
      const { headers } = await post('/login', { user: 'alice', password: 'demo' })
      const notify = async (to: string, text: string) =>
        expect((await post('/notify', { to, text }, headers.get('set-cookie')?.split(';')[0])).status).toBe(
          201,
        )

      const proxy = await chaosProxy(server.port)
      const page = await browser.newPage()
      const shown = () => page.locator('li').allTextContents()
      await page.goto(`http://127.0.0.1:${proxy.port}`)
      await page.getByPlaceholder('User').fill('bob')
      await page.getByPlaceholder('Password').fill('demo')
      await page.getByText('Log in').click()
      await page.getByText('live').waitFor()
      await notify('alice', 'Private')
      await notify('bob', 'One')
      await eventually(shown).toEqual(['alice: One'])

      server.terminate('SIGKILL')
      await server.exited
      server = await start()
      await notify('bob', 'Two')
      proxy.target = server.port
      await eventually(shown).toEqual(['alice: One', 'alice: Two'])
      await page.reload()
      await eventually(shown).toEqual(['alice: One', 'alice: Two'])

      await page.evaluate(() => void fetch('/logout', { method: 'POST' }))
      await page.getByText('Log in').waitFor()
      expect(await shown()).toEqual([])
      await page.close()
      server.terminate()
      expect(await server.exited).toBe(0)
    })

    function startAcpApp(version: number) {
      const args = [join(ROOT, 'examples/acp-bridge/agent.mjs')]
      return startGuidePage(project(), browser, { version, cwd: project().directory, command: 'node', args })
    }

    test.each([1, 2])(
      'the ACP page of version %i works in seven tabs, and after a reload',
      async (version) => {
        const { openTab } = await startAcpApp(version)
        const shown = async (tab: Page) => (await tab.locator('.user, .tool').allTextContents()).join(' ')
        async function promptInNewTab(text: string): Promise<Page> {
          const tab = await openTab()
          await tab.getByLabel('Prompt').fill(text)
          await tab.getByRole('button', { name: 'Send' }).click()
          await eventually(() => shown(tab)).toMatch(new RegExp(`^${text}\\s*\\w+`))
          return tab
        }
        const first = await promptInNewTab('Hello from tab 1')
        for (let count = 2; count <= 7; count++) await promptInNewTab(`Hello from tab ${count}`)
        const before = await shown(first)
        await first.reload()
        await eventually(() => shown(first)).toContain(before)
      },
    )

    test("the ACP page's server requires its cookie and a listed origin", async () => {
      const { context, openTab, unlistedOrigin } = await startAcpApp(1)
      const connects = (tab: Page) =>
        tab.evaluate(
          () =>
            new Promise((resolve) => {
              const socket = new WebSocket('/acp')
              socket.onopen = () => resolve(true)
              socket.onerror = () => resolve(false)
            }),
        )
      const tab = await openTab()
      expect(await connects(tab)).toBe(true)
      expect(await connects(await openTab(unlistedOrigin))).toBe(false)
      await context.clearCookies()
      expect(await connects(tab)).toBe(false)
    })
  })
})
