/** The code of docs/guides/pages.md, in Chromium. */

import { once } from 'node:events'
import { copyFile, writeFile } from 'node:fs/promises'
import { createServer, type RequestListener, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { build } from 'esbuild'
import type { Browser, Page } from 'playwright-core'
import { compile as compileSvelte } from 'svelte/compiler'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { compileScript, parse } from 'vue/compiler-sfc'
import { EventBus } from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { describeInBrowser, launchBrowser } from '../demo/browser.ts'
import { type Project, usePackedProject } from '../package/support/project.ts'
import { until } from '../support/until.ts'
import { Scene, type Step } from './pages-scene.ts'
import { describeHost, fencesIn, filesIn } from './support.ts'
import { install, typeCheck } from './tutorial-project.ts'

const RING_SIZE = 2

async function bundle(project: Project): Promise<string> {
  await install(project, 'react', 'react-dom', '@types/react', '@tanstack/react-query', 'vue', 'svelte')
  const [vue, svelte] = (await fencesIn('docs/guides/pages.md')).filter(({ language }) => language === 'html')
  const files = {
    ...(await filesIn('docs/guides/pages.md')),
    'Inbox.vue': compileScript(parse(`${vue?.text}`).descriptor, { id: 'inbox', inlineTemplate: true })
      .content,
    'Inbox.svelte': compileSvelte(`${svelte?.text}`, {}).js.code,
  }
  for (const [name, text] of Object.entries(files)) await writeFile(join(project.directory, name), text)
  const app = join(project.directory, 'app.jsx')
  await copyFile(join(import.meta.dirname, 'pages-app.jsx'), app)
  const { outputFiles } = await build({
    entryPoints: [app],
    bundle: true,
    write: false,
    jsx: 'automatic',
    loader: { '.vue': 'js', '.svelte': 'js' },
    // StrictMode runs effects twice only in development.
    define: { 'process.env.NODE_ENV': '"development"' },
  })
  return `${outputFiles[0]?.text}`
}

describeHost('docs/guides/pages.md', () => {
  describeInBrowser('in Chromium', () => {
    const project = usePackedProject()
    const errors: Error[] = []
    let script: string
    let handle: RequestListener
    let browser: Browser
    let page: Page
    let scene: Scene | undefined

    const server = createServer((req, res) => {
      if (req.url === '/app.js') res.end(script)
      else if (req.url !== '/') handle(req, res)
      else
        res.end('<!doctype html><link rel="icon" href="data:,"><main></main><script src="/app.js"></script>')
    })

    beforeAll(async () => {
      script = await bundle(project())
      await once(server.listen(0, '127.0.0.1'), 'listening')
      browser = await launchBrowser()
      page = await browser.newPage()
      page.on('pageerror', (error) => errors.push(error))
      await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
    })

    afterEach(async () => {
      await page.evaluate('unmount()')
      scene?.close()
      expect(errors.splice(0)).toEqual([])
    })

    afterAll(async () => {
      await browser?.close()
      server.close().closeAllConnections()
    })

    async function newScene({ isNaive = false, ringSize = RING_SIZE } = {}): Promise<Scene> {
      await page.evaluate(`startQueries(${isNaive})`)
      scene?.close()
      scene = new Scene(page, ringSize)
      handle = scene.handle.bind(scene)
      return scene
    }

    async function goLive(scene: Scene): Promise<void> {
      await scene.show([scene.project])
      await scene.finish()
      expect(scene.shown).toMatchObject({ isLive: true, version: 0 })
    }

    /** Yields the finished scene for every order of one commit and the steps that are possible after `prepare`. */
    async function* everyOrder(prepare: (scene: Scene) => Promise<void>, mayFail: boolean) {
      const untried: Step[][] = [[]]
      for (let start = untried.pop(); start; start = untried.pop()) {
        const scene = await newScene()
        await prepare(scene)
        scene.steps.length = 0
        for (const step of start) await scene.take(step)
        for (;;) {
          const { steps, possibleSteps } = scene
          if (!steps.includes('commit')) possibleSteps.push('commit')
          if (mayFail && possibleSteps.includes('respond') && !steps.includes('fail'))
            possibleSteps.push('fail')
          const [next, ...others] = possibleSteps
          if (!next) break
          untried.push(...others.map((other) => [...steps, other]))
          await scene.take(next)
        }
        yield scene
      }
    }

    const firstLoad = (scene: Scene) => scene.show([scene.project])

    const SITUATIONS: Record<string, (scene: Scene) => Promise<void>> = {
      'the first load': firstLoad,
      async 'a refetch, which may fail'(scene) {
        await goLive(scene)
        await scene.take('commit')
        await scene.take('deliver')
      },
      async 'a resume without a gap'(scene) {
        await goLive(scene)
        await scene.disconnect()
      },
      async 'a disconnect during a refetch'(scene) {
        await goLive(scene)
        for (const step of ['commit', 'deliver', 'read'] as const) await scene.take(step)
        await scene.disconnect()
      },
      async 'a gap'(scene) {
        await goLive(scene)
        await scene.disconnect()
        scene.commit(RING_SIZE + 1)
      },
      async 'a switch back to a cached project'(scene) {
        await goLive(scene)
        await scene.show([scene.other])
        scene.commit(1)
        await scene.show([scene.project])
      },
      async 'a remount with cached data and a request of the previous mount'(scene) {
        await goLive(scene)
        for (const step of ['commit', 'deliver', 'read'] as const) await scene.take(step)
        await scene.show([])
        scene.commit(1)
        await scene.show([scene.project])
      },
      async 'a later mount on a connection that is already open'(scene) {
        await scene.show([scene.other])
        await scene.show([scene.other, scene.project])
        await scene.take('read')
      },
    }

    test('has TypeScript that compiles', async () => {
      const files = await filesIn('docs/guides/pages.md')
      const options = ['--strict', '--noEmit', '--skipLibCheck', '--module', 'nodenext', '--jsx', 'react-jsx']
      await typeCheck(project(), ...options, ...Object.keys(files))
    })

    describe('useLiveQuery', () => {
      test.each(Object.entries(SITUATIONS))(
        'never shows stale data as live, whenever a change is committed around %s',
        async (situation, prepare) => {
          const orders = new Set<string>()
          for await (const scene of everyOrder(prepare, situation.includes('fail'))) {
            const order = scene.steps.join(', ')
            orders.add(order)
            expect(scene.faults).toEqual([])
            const hasFailed =
              scene.steps.filter((step) => step === 'respond' || step === 'fail').at(-1) === 'fail'
            const expected = hasFailed ? { isLive: false } : { isLive: true, version: scene.version }
            expect(scene.shown, order).toMatchObject(expected)
          }
          expect(orders.size).toBeGreaterThan(1)
        },
      )

      test('is needed, since invalidateQueries alone joins the first request', async () => {
        const scene = await newScene({ isNaive: true })
        await firstLoad(scene)
        for (const step of ['read', 'commit', 'subscribe', 'respond'] as const) await scene.take(step)
        expect(scene.possibleSteps).toEqual([])
        expect(scene.shown).toMatchObject({ isLive: true, version: 0 })
        expect(scene.faults).toContain('version 0 of 1 is live after read, commit, subscribe, respond')
      })

      test('does not trust an old request when the query key changes back on the same channel', async () => {
        const scene = await newScene()
        await goLive(scene)
        for (const step of ['commit', 'deliver', 'read'] as const) await scene.take(step)
        await scene.show([scene.project], 'page 2')
        for (const step of ['read', 'respond', 'subscribe', 'read', 'respond'] as const)
          await scene.take(step)
        for (const step of ['commit', 'deliver', 'read', 'respond'] as const) await scene.take(step)
        await scene.show([scene.project])
        await scene.finish()
        expect(scene.shown).toMatchObject({ isLive: true, version: 2 })
        expect(scene.faults).toEqual([])
      })

      test('is not live while a refetch is paused offline', async () => {
        const scene = await newScene()
        await goLive(scene)
        await scene.run('setOnline(false)')
        await scene.take('commit')
        await scene.take('deliver')
        const offline = scene.shown
        await scene.run('setOnline(true)')
        await scene.finish()
        expect(offline).toMatchObject({ isLive: false, version: 0 })
        expect(scene.shown).toMatchObject({ isLive: true, version: 1 })
        expect(scene.faults).toEqual([])
      })

      test('sends two requests for a burst of 1,000 events', async () => {
        const scene = await newScene({ ringSize: 8000 })
        await goLive(scene)
        const before = scene.requests
        scene.commit(1000)
        await scene.finish()
        expect(scene.shown).toMatchObject({ isLive: true, version: 1000 })
        expect(scene.faults).toEqual([])
        expect(scene.requests - before).toBe(2)
      })

      test('keeps showing newer data while an event arrives during every request', async () => {
        const scene = await newScene()
        await goLive(scene)
        await scene.take('commit')
        await scene.take('deliver')
        for (const version of [1, 2, 3]) {
          for (const step of ['read', 'commit', 'deliver', 'respond'] as const) await scene.take(step)
          expect(scene.shown).toMatchObject({ isLive: false, version })
        }
      })
    })

    describe('the React component', () => {
      const task = (id: string) => ({ id, title: `<b>${id}</b>` })

      async function mount() {
        const bus = new EventBus()
        const requests: string[] = []
        let load: ServerResponse | undefined
        handle = (req, res) => {
          // The last refetch of an earlier test may still arrive.
          if (req.url?.startsWith('/versions/')) return void res.destroy()
          requests.push(`${req.url?.split('?')[0]}`)
          if (req.url?.includes('/events')) void serveSse(bus, req, res)
          else load = res
        }
        await page.evaluate('mount("react")')
        await until(() => load !== undefined)
        return { bus, requests, load: load as ServerResponse }
      }

      test('subscribes once and then loads, and shows each task once', async () => {
        const { bus, requests, load } = await mount()
        for (const id of ['a', 'b']) bus.publish({ type: 'added', data: task(id) })
        load.end(JSON.stringify([task('a')]))
        await page.getByText('<b>b</b>').waitFor()
        expect(await page.locator('[aria-busy=false] li').allTextContents()).toEqual(['<b>a</b>', '<b>b</b>'])
        expect(requests).toEqual(['/projects/website/events', '/projects/website/tasks'])
      })

      test('retries a load that has failed', async () => {
        const { load } = await mount()
        handle = (_req, res) => void res.end(JSON.stringify([task('a')]))
        load.writeHead(500).end()
        await page.locator('[aria-busy=false] li').waitFor()
        expect(await page.locator('li').allTextContents()).toEqual(['<b>a</b>'])
        expect(errors.splice(0)).toMatchObject([{ message: 'HTTP 500' }])
      })
    })

    test.each(['vue', 'svelte'])(
      'the %s component shows an event, and unsubscribes with its end',
      async (name) => {
        const bus = new EventBus()
        handle = (req, res) => void (req.url?.startsWith('/inbox') ? serveSse(bus, req, res) : res.destroy())
        await page.evaluate(`mount("${name}")`)
        await until(() => bus.stats().subscribers.length === 1)
        bus.publish({ type: 'assigned', data: { title: '<b>Report</b>' } })
        await expect
          .poll(() => page.getByRole('status').textContent(), { timeout: 10_000 })
          .toBe('<b>Report</b>')
        await page.evaluate('unmount()')
        await until(() => bus.stats().subscribers.length === 0)
      },
    )
  })
})
