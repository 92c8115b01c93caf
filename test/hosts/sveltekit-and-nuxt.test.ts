/** The files of docs/integrations/sveltekit-and-nuxt.md, built with each framework and driven in Chromium. */

import { mkdir, readdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { describeInBrowser, faultsOf, launchBrowser } from '../demo/browser.ts'
import { usePackedProject } from '../package/support/project.ts'
import { range } from '../support/bus/frames.ts'
import { chaosProxy } from '../support/network/chaos-proxy.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import {
  backendAt,
  closingPool,
  expectGracefulExit,
  replaced,
  SIGNALS,
  testOnSharedBackends,
} from './shutdown-scene.ts'
import { BUILD_MS, describeHost, execute, fencesIn, serve } from './support.ts'

const MODULES = join(import.meta.dirname, 'node_modules')
const PATIENCE = { timeout: 30_000 }

/** The body of a handler that publishes `count` messages in one turn, and returns the number of subscribers. */
const CONTROL = `
  for (let left = Number(url.searchParams.get('count')); left > 0; left--) say('<b>' + (chat.messages.length + 1))
  return Response.json(chat.bus.subscriberCount)`

const FRAMEWORKS = [
  {
    name: 'SvelteKit',
    printed: /^src\//,
    chat: 'src/lib/server/chat.ts',
    files: {
      'package.json': JSON.stringify({ type: 'module', imports: { '#lib/*': './src/lib/*' } }),
      'vite.config.js': `
        import adapter from '@sveltejs/adapter-node'
        import { sveltekit } from '@sveltejs/kit/vite'
        export default { plugins: [sveltekit({ adapter: adapter({ precompress: false }) })] }`,
      'src/app.html':
        '<!doctype html><html><head>%sveltekit.head%</head><body><div>%sveltekit.body%</div></body></html>',
      'src/routes/+layout.svelte':
        '<script>let { children } = $props()</script><a href="/other">Leave</a>{@render children()}',
      'src/routes/other/+page.svelte': 'Other',
      'src/routes/control/+server.ts': `
        import { chat, say } from '#lib/server/chat.ts'
        export function GET({ url }) { ${CONTROL} }
        export async function POST({ request }) { say(await request.text()); return new Response() }`,
    },
    build: ['node_modules/vite/bin/vite.js', 'build'],
    start: ['build/index.js'],
  },
  {
    name: 'Nuxt',
    printed: /^(app\/|server\/|nuxt)/,
    chat: 'server/utils/chat.ts',
    files: {
      'package.json': JSON.stringify({ type: 'module' }),
      'app/app.vue': '<template><NuxtLink to="/other">Leave</NuxtLink><NuxtPage /></template>',
      'app/pages/other.vue': '<template>Other</template>',
      'server/routes/control.post.ts':
        'export default defineEventHandler(async (event) => say(await readRawBody(event)))',
      'server/routes/control.get.ts': `
        export default defineEventHandler((event) => { const url = getRequestURL(event); ${CONTROL} })`,
    },
    build: ['node_modules/nuxt/bin/nuxt.mjs', 'build'],
    start: ['.output/server/index.mjs'],
  },
]

/** A shutdown that waits for a stream would then outlast the test. */
const NO_SHUTDOWN_TIMEOUT = { SHUTDOWN_TIMEOUT: '3600', NITRO_SHUTDOWN_TIMEOUT: '3600000' }

const onAnyBackend = (chat: string) =>
  replaced(closingPool(chat), 'new EventBus<Events>()', '(await globalThis.openBus?.()) ?? $&')

async function expectLive(page: Page, count: number): Promise<void> {
  const shown = () =>
    page.evaluate(() => [...document.querySelectorAll('[role=status], li')].map((one) => one.textContent))
  await expect.poll(shown, PATIENCE).toEqual(['live', ...range(1, count).map((id) => `<b>${id}`)])
}

describeHost('the recipe of the manual', () =>
  describeInBrowser('in Chromium', () => {
    let browser: Browser
    beforeAll(async () => {
      browser = await launchBrowser()
    })
    afterAll(() => browser?.close())

    describe.each(FRAMEWORKS)('with $name', ({ printed, chat, files, build, start }) => {
      const project = usePackedProject()

      beforeAll(async () => {
        const inProject = (path: string) => join(project().directory, path)
        // One link for each package, so that the caches of the build stay in the project.
        for (const name of await readdir(MODULES)) {
          if (!name.startsWith('.')) await symlink(join(MODULES, name), inProject(`node_modules/${name}`))
        }
        const sources = Object.entries(files)
        for (const { directive, text } of await fencesIn('docs/integrations/sveltekit-and-nuxt.md')) {
          if (directive.kind !== 'file') continue
          if (directive.file === 'chat.ts') sources.push([chat, onAnyBackend(text)])
          else if (printed.test(directive.file)) sources.push([directive.file, text])
        }
        for (const [path, text] of sources) {
          await mkdir(dirname(inProject(path)), { recursive: true })
          await writeFile(inProject(path), text)
        }
        await execute(project().directory, 'node', ...build)
      }, BUILD_MS)

      async function scene() {
        const server = await serve(project().directory, start, NO_SHUTDOWN_TIMEOUT)
        const proxy = await chaosProxy(server.port)
        const page = await browser.newPage()
        onTestFinished(() => page.close())
        const say = async (count: number) => (await fetch(`${server.url}/control?count=${count}`)).json()
        return { server, proxy, page, say, subscribers: () => say(0) }
      }

      test('shows each message once, from server rendering until the page closes', async () => {
        const { server, proxy, page, say, subscribers } = await scene()
        const faults = faultsOf(page, (text, url) => /net::ERR_/.test(text) || url.endsWith('/favicon.ico'))

        expect(await (await fetch(server.url)).text()).toContain('connecting')
        expect(await subscribers()).toBe(0)

        // The first message is only in the loaded data. The second is in the data and in the stream.
        await say(1)
        let loads = 0
        await page.route('**/messages', async (route) => {
          if (++loads === 1) await say(1)
          await route.continue()
        })
        await page.goto(proxy.url)
        await expectLive(page, 2)

        await say(1000)
        await expectLive(page, 1002)

        proxy.silence()
        await say(3)
        proxy.cut()
        await expectLive(page, 1005)
        expect(loads, 'a resume loads nothing').toBe(1)

        await page.click('text=Leave')
        await expect.poll(subscribers, PATIENCE).toBe(0)
        await say(1)
        await page.goBack()
        await expectLive(page, 1006)
        expect(await subscribers()).toBe(1)

        await page.close()
        await expect.poll(subscribers, PATIENCE).toBe(0)
        expect(faults).toEqual([])
        expect(server.output()).toMatch(/^Listening on .*\n$/)
      })

      testOnSharedBackends(
        'stores the event of a running request, closes the bus and exits',
        async (backend) => {
          const server = await backend.serve(project().directory, start, NO_SHUTDOWN_TIMEOUT)
          await expectGracefulExit(server, { post: '/control' })
          expect(await backend.stored()).toMatchObject([{ type: 'said' }])
          // Nuxt calls process.exit(), whether or not the bus has stored its pending events.
          expect(server.output()).toContain('the bus has closed')
        },
      )

      describeOnRedis('on Redis', () =>
        test.each(SIGNALS)('finishes a running request after %s', async (_, begin) => {
          const backend = backendAt((await RedisServer.start()).url)
          const server = await backend.serve(project().directory, start, NO_SHUTDOWN_TIMEOUT)
          await expectGracefulExit(server, { post: '/control', begin })
          expect(await backend.stored()).toMatchObject([{ type: 'said' }])
        }),
      )

      describeOnRedis('while Redis is down', () =>
        test('exits at startup, instead of failing every later request', async () => {
          const redis = await RedisServer.start()
          const startServer = () => backendAt(redis.url).serve(project().directory, start)
          await redis.stop()
          await expect(startServer()).rejects.toThrow(/exited with 1.*backend_unavailable/s)
          await redis.up()
          expect((await fetch(`${(await startServer()).url}/messages`)).status).toBe(200)
        }),
      )

      test('exits on SIGTERM with a stream open, and the page is not live if it fails to load again', async () => {
        const { server, proxy, page, say } = await scene()
        await say(1)
        await page.goto(proxy.url)
        await expectLive(page, 1)

        await page.route('**/messages', (route) => route.fulfill({ status: 500, json: {} }))
        const reported = page.waitForEvent('pageerror')
        server.terminate()
        expect(await server.exited).toBe(0)
        proxy.target = (await serve(project().directory, start)).port
        await reported
        expect(await page.textContent('[role=status]')).toBe('reconnecting')
      })
    })
  }),
)
