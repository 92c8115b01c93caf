/** The dashboard of examples/recipes: two servers on Redis, and a React page in Chromium. */

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'
import type { Browser, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest'
import { createRedisBus } from '../../src/backends/redis/index.ts'
import { copyPrograms, link, ROOT, run, usePackedProject } from '../package/support/project.ts'
import { loadState } from '../support/log/states.ts'
import { printedWith } from '../support/manual/printed.ts'
import { assertNoNotice } from '../support/notices.ts'
import { separateClient } from '../support/redis/bus.ts'
import { describeOnRedis, sharedRedis } from '../support/redis/server.ts'
import { describeInBrowser, faultsOf, launchBrowser } from './browser.ts'

const PATIENCE = { timeout: 30_000 }

/** Publishes 40,000 events. Every thousandth job stays, so a lost event would add or remove one. */
const IMPORT = `
  process.env.REDIS_URL = process.argv[2]
  const { bus } = await import('./bus.ts')
  for (let n = 0; n < 20_000; n++) {
    bus.publish({ type: 'started', data: { id: 'row ' + n, title: 'server 9: row ' + n } })
    bus.publish({ type: n % 1000 ? 'finished' : 'progress', data: { id: 'row ' + n, percent: 50 } })
  }
  await bus.close()`

describeOnRedis('the dashboard of the manual', () => {
  describeInBrowser('in a browser', () => {
    const project = usePackedProject()
    const redis = sharedRedis()
    const running = new Set<ChildProcess>()
    let folder = ''
    let browser: Browser

    beforeAll(async () => {
      browser = await launchBrowser()
      await link(project(), 'redis', '@redis', 'react', 'react-dom')
      await copyPrograms(project(), 'test/package/programs')
      folder = join(project().directory, 'dashboard')
      await cp(join(ROOT, 'examples/recipes/dashboard'), folder, { recursive: true })
      await writeFile(join(folder, 'jobs.ts'), printedWith('guides/live-state.md', '// jobs.ts'))
      const shared = { bundle: true, format: 'esm', jsx: 'automatic', absWorkingDir: folder } as const
      await build({ ...shared, entryPoints: ['page.tsx'], outfile: 'page.js' })
      // In place of `tsx`.
      const asItIs = { packages: 'external', platform: 'node', target: 'node26' } as const
      await writeFile(join(folder, 'import.ts'), IMPORT)
      await build({ ...shared, ...asItIs, entryPoints: ['server.ts', 'import.ts'], outdir: '.' })
    })

    afterEach(() => {
      for (const child of running) child.kill('SIGKILL')
    })

    afterAll(() => browser?.close())

    /** A server with a name of its own, on any port. */
    async function serve(name: number) {
      const child = spawn(process.execPath, ['--import', '../any-port.mjs', 'server.js'], {
        cwd: folder,
        env: { ...process.env, PORT: `${name}`, REDIS_URL: redis().url },
        stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
      })
      child.stderr?.on('data', (text) => assertNoNotice(`${text}`)).pipe(process.stderr)
      running.add(child)
      const exited = once(child, 'exit').finally(() => running.delete(child))
      const [port] = await once(child, 'message')
      return {
        url: `http://127.0.0.1:${port}`,
        async end(signal: NodeJS.Signals) {
          child.kill(signal)
          await exited
        },
      }
    }

    async function open(url: string) {
      const page = await browser.newPage()
      const faults = faultsOf(page, (text) => /net::ERR_/.test(text))
      await page.goto(url)
      return { page, faults }
    }

    const jobsOf = (page: Page, name: number) => page.locator('p', { hasText: `server ${name}:` })
    const shows = (page: Page, name: number) => jobsOf(page, name).first().waitFor(PATIENCE)
    const hasNone = (page: Page, name: number) =>
      expect.poll(() => jobsOf(page, name).count(), PATIENCE).toBe(0)

    it('shows the jobs of both servers on each, and none of a server that has ended', async () => {
      const servers = await Promise.all([serve(1), serve(2)])
      const pages = await Promise.all(servers.map(({ url }) => open(url)))
      for (const { page } of pages) for (const name of [1, 2]) await shows(page, name)
      const page = pages[0]?.page as Page
      await servers[1]?.end('SIGTERM')
      await hasNone(page, 2)
      await shows(page, 1)
      expect(pages.flatMap(({ faults }) => faults)).toEqual([])
    })

    it('takes an import from another process, and is exact after a restart', async () => {
      const rows = Array.from({ length: 20 }, (_, n) => `server 9: row ${n * 1000}, 50 %`)
      async function showsRows(url: string) {
        const { page } = await open(url)
        const texts = async () => (await jobsOf(page, 9).allTextContents()).map((text) => text.trim())
        await expect.poll(texts, PATIENCE).toEqual(rows)
      }
      const server = await serve(1)
      await run(project(), process.execPath, [join(folder, 'import.js'), redis().url])
      await showsRows(server.url)
      await server.end('SIGTERM')
      await showsRows((await serve(1)).url)
    })

    it('goes on where it was after every server was killed, also if the first events are gone', async () => {
      const first = await serve(1)
      const before = await open(first.url)
      await shows(before.page, 1)
      const bus = await createRedisBus({ client: separateClient(redis().url), key: 'board' })
      // Only the stored state can know of this job, once its one event has left the log.
      await bus.publish({ type: 'started', data: { id: 'server 3/long', title: 'server 3: migration' } })
      const unknown = { type: 'progress', data: { id: 'of nobody' } }
      await Promise.all(Array.from({ length: 9500 }, () => bus.publish(unknown)))
      const { lastEventId } = bus
      const saved = async () => (await loadState(bus, 'jobs'))?.lastEventId
      await expect.poll(saved, PATIENCE).toBeGreaterThanOrEqual(lastEventId)
      await first.end('SIGKILL')
      const second = await serve(2)
      const after = await open(second.url)
      await shows(after.page, 1)
      await shows(after.page, 2)
      await shows(after.page, 3)
      await serve(1)
      await after.page
        .locator('p', { hasText: /server 1: \w+, 0 %/ })
        .first()
        .waitFor(PATIENCE)
      expect(await jobsOf(after.page, 1).count()).toBeLessThanOrEqual(3)
      await bus.close()
      expect([...before.faults, ...after.faults]).toEqual([])
    })
  })
})
