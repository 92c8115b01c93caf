/** The components of docs/guides/live-state.md and pages.md in Chromium, behind Vite's dev proxy as the manual configures it. */

import { fork } from 'node:child_process'
import { once } from 'node:events'
import { copyFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Browser } from 'playwright-core'
import { compile } from 'svelte/compiler'
import { createServer, type ViteDevServer } from 'vite'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { compileScript, parse } from 'vue/compiler-sfc'
import { describeInBrowser, launchBrowser } from '../demo/browser.ts'
import { type Project, usePackedProject } from '../package/support/project.ts'
import { printedWith } from '../support/manual/printed.ts'
import { freePort } from '../support/network/free-port.ts'
import { describeHost, filesIn } from './support.ts'
import { install, typeCheck } from './tutorial-project.ts'

const printed = (text: string) => printedWith('guides/live-state.md', text)
const vue = (text: string) =>
  compileScript(parse(text).descriptor, { id: 'jobs', inlineTemplate: true }).content

function svelte(text: string): string {
  const { js, warnings } = compile(text, {})
  expect(warnings).toEqual([])
  return js.code
}

async function writeApp(project: Project, apiPort: number): Promise<void> {
  await install(
    project,
    'vite',
    'react',
    'react-dom',
    '@tanstack/react-query',
    'vue',
    'svelte',
    '@types/react',
    '@types/node',
  )
  const files = {
    ...(await filesIn('docs/guides/live-state.md')),
    ...(await filesIn('docs/guides/pages.md')),
    'jobs.ts': printed('// jobs.ts'),
    'vite.config.ts': printedWith('guides/pages.md', '// vite.config.ts').replace(':3000', `:${apiPort}`),
    'index.html': '<!doctype html><main></main><script type="module" src="/vite-app.jsx"></script>',
    'JobList.vue.js': vue(printed('<!-- JobList.vue')),
    'App.vue.js':
      vue(`<script setup>import JobList from './JobList.vue.js'; defineProps(['user', 'onLogout'])</script>
      <template>${printed('<!-- Vue')}</template>`),
    'JobList.svelte.js': svelte(printed('<!-- JobList.svelte')),
    'App.svelte.js':
      svelte(`<script>import JobList from './JobList.svelte.js'; const { user, onLogout } = $props()</script>
      ${printed('<!-- Svelte')}`),
  }
  for (const [name, text] of Object.entries(files)) await writeFile(join(project.directory, name), text)
  for (const name of ['vite-app.jsx', 'vite-server.mjs'])
    await copyFile(join(import.meta.dirname, name), join(project.directory, name))
}

describeHost('a single-page app under `vite dev`', () => {
  describeInBrowser('in Chromium', () => {
    const project = usePackedProject()
    let apiPort: number
    let vite: ViteDevServer
    let browser: Browser

    beforeAll(async () => {
      apiPort = await freePort()
      await writeApp(project(), apiPort)
      vite = await createServer({
        root: project().directory,
        logLevel: 'silent',
        // A dependency that Vite finds late would reload the page.
        optimizeDeps: { include: ['react/jsx-dev-runtime'] },
        server: { host: '127.0.0.1', port: await freePort(), watch: null },
      })
      await vite.listen()
      browser = await launchBrowser()
    })

    afterAll(async () => {
      await browser?.close()
      await vite?.close()
    })

    /** Resolves with the function that kills it. */
    async function startApi(file: string): Promise<() => Promise<void>> {
      const child = fork('vite-server.mjs', [String(apiPort), file], {
        cwd: project().directory,
        execPath: process.execPath,
        execArgv: ['--no-warnings'],
      })
      const exited = once(child, 'exit')
      const kill = async () => {
        child.kill('SIGKILL')
        await exited
      }
      onTestFinished(kill)
      expect(await Promise.race([once(child, 'message'), exited])).toContain('listening')
      return kill
    }

    async function post(token: string, path: string): Promise<void> {
      const headers = { cookie: `token=${token}`, connection: 'close' }
      const response = await fetch(`http://127.0.0.1:${apiPort}${path}`, { method: 'POST', headers })
      expect(response.status, await response.text()).toBe(200)
    }

    async function openAsAnn(app: string) {
      const file = `${crypto.randomUUID()}.db`
      const kill = await startApi(file)
      await post('ann-1', '/start/Payroll')
      const url = `${vite.resolvedUrls?.local[0]}`
      const page = await browser.newPage()
      const errors: string[] = []
      page.on('pageerror', ({ message }) => errors.push(message))
      onTestFinished(async () => {
        await page.context().close()
        expect(errors.filter((message) => !/401|the user has changed/.test(message))).toEqual([])
      })
      async function logIn(token: string): Promise<void> {
        await page.context().addCookies([{ name: 'token', value: token, url }])
        await page.evaluate(`setToken('${token}')`)
      }
      const expectJobs = (...titles: string[]) =>
        expect
          .poll(() => page.locator('p').allTextContents(), { timeout: 30_000 })
          .toEqual(titles.map((title) => `${title}: 0 %`))
      await page.goto(`${url}?${app}`)
      await logIn('ann-1')
      await expectJobs('Payroll')
      return { page, file, kill, logIn, expectJobs }
    }

    test('has a configuration that compiles', async () => {
      await typeCheck(
        project(),
        '--strict',
        '--noEmit',
        '--skipLibCheck',
        '--module',
        'nodenext',
        'vite.config.ts',
      )
    })

    test.each(['React', 'TanStack'])(
      '%s resumes after its server is killed, without a heartbeat timeout',
      async (app) => {
        const { page, file, kill, expectJobs } = await openAsAnn(app)
        await post('ann-1', '/start/Backup')
        await expectJobs('Payroll', 'Backup')
        await Promise.all([page.waitForResponse((response) => response.status() >= 500), kill()])
        await startApi(file)
        await post('ann-1', '/start/Report')
        await expectJobs('Payroll', 'Backup', 'Report')
      },
    )

    describe.each(['React', 'TanStack', 'Vue', 'Svelte'])('%s', (app) => {
      test.each(['a logout', 'a 401', 'a switch of accounts'])(
        "never renders the previous user's data after %s",
        async (ending) => {
          const { page, logIn, expectJobs } = await openAsAnn(app)
          if (ending === 'a logout') await page.evaluate('setToken(undefined)')
          if (ending === 'a 401') await post('ann-1', '/expire')
          if (ending !== 'a switch of accounts') await page.getByText('Log in').waitFor()
          await logIn('ben-1')
          await post('ben-1', '/start/Export')
          await expectJobs('Export')
          const renders = await page.evaluate<{ user?: string; text: string }[]>('renders')
          const readers = renders.filter(({ text }) => text.includes('Payroll')).map(({ user }) => user)
          expect(new Set(readers)).toEqual(new Set(['ann']))
        },
      )
    })

    test.each(['React', 'Vue', 'Svelte'])(
      '%s logs out when another tab switches the account',
      async (app) => {
        const { page } = await openAsAnn(app)
        await page.context().addCookies([{ name: 'token', value: 'ben-1', url: page.url() }])
        await post('ann-1', '/expire')
        await page.getByText('Log in').waitFor()
        expect(await page.locator('p').count()).toBe(0)
      },
    )

    test('useLiveQuery follows the connection of a renewed token', async () => {
      const { logIn, expectJobs } = await openAsAnn('TanStack')
      await logIn('ann-2')
      await post('ann-1', '/expire')
      await post('ann-2', '/start/Backup')
      await expectJobs('Payroll', 'Backup')
      await post('ann-2', '/start/Report')
      await expectJobs('Payroll', 'Backup', 'Report')
    })
  })
})
