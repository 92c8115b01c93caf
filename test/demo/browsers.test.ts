/** What every page relies on, in each browser engine at hand. Playwright drives only its own build of Firefox, hence Puppeteer. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import puppeteer, { type Browser, type Page } from 'puppeteer-core'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import { BusRegistry, EventBus } from '../../src/index.ts'
import { resumable } from '../../src/integrations/fetch/index.ts'
import { serveChannels, serveSse, toNodeHandler } from '../../src/server/node/index.ts'
import { ROOT, usePackedProject } from '../package/support/project.ts'
import { fencesOf } from '../package/support/readme.ts'
import { scripted } from '../support/fetch/answers.ts'
import { printedWith } from '../support/manual/printed.ts'
import { chaosProxy } from '../support/network/chaos-proxy.ts'
import { until, untilAsync } from '../support/until.ts'
import { CHROMIUM_ARGS, CHROMIUM_PATH } from './browser.ts'

const project = usePackedProject()

const BROWSERS = [
  { browser: 'chrome', install: 'chromium', executablePath: CHROMIUM_PATH, args: CHROMIUM_ARGS },
  {
    browser: 'firefox',
    install: 'firefox-esr',
    executablePath: process.env.FIREFOX_PATH ?? '/usr/bin/firefox-esr',
    args: [],
  },
] as const

describe.each(BROWSERS)('in $install', ({ install, args, ...options }) => {
  if (!existsSync(options.executablePath) && !process.env.CI) {
    test.skip(`nothing is tested; install it with: apt-get install -y ${install}`)
    return
  }
  let browser: Browser
  beforeAll(async () => {
    browser = await puppeteer.launch({ ...options, args: [...args] })
  })
  afterAll(() => browser?.close())

  async function open(url: string): Promise<Page> {
    const page = await browser.newPage()
    const errors: unknown[] = []
    page.on('pageerror', (error) => errors.push(error))
    onTestFinished(async () => {
      await page.close()
      expect(errors).toEqual([])
    })
    await page.goto(url)
    return page
  }

  /** Opens a page that runs the script with the built modules, behind a proxy. The script keeps its result in `window.result`. */
  async function openApp(script: string, api: RequestListener, login = '') {
    const server = createServer(async (req, res) => {
      const path = `${req.url}`
      if (login && !req.headers.authorization)
        return res.writeHead(401, { 'www-authenticate': 'Basic' }).end()
      if (path.startsWith('/api')) return api(req, res)
      if (!path.endsWith('.js')) {
        return res
          .setHeader('content-type', 'text/html')
          .end(`<!doctype html><script type="module">${script}</script>`)
      }
      res
        .setHeader('content-type', 'text/javascript')
        .end(await readFile(join(project().packageDirectory, 'dist', path)))
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    onTestFinished(() => server.close().closeAllConnections())
    const proxy = await chaosProxy((server.address() as AddressInfo).port)
    const page = await open(proxy.url.replace('//', `//${login}`))
    const shows = (expected: unknown) =>
      expect.poll(() => page.evaluate('window.result'), { timeout: 20_000 }).toEqual(expected)
    return { page, proxy, shows }
  }

  async function startServer(file: string) {
    const anyPort = join(ROOT, 'test/package/programs/any-port.mjs')
    const child = spawn(process.execPath, ['--import', anyPort, file], {
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    })
    onTestFinished(() => void child.kill())
    return { child, port: (await once(child, 'message'))[0] as number }
  }

  test('a relative URL works on a page whose own URL has a login, with any fetch', async () => {
    const bus = new EventBus()
    bus.publish({ type: 'said', data: 'event' })
    const { shows } = await openApp(
      `const { connectBus } = await import(location.origin + '/client.js')
      const { resumingFetch } = await import(location.origin + '/fetch.js')
      window.result = []
      for (const options of [{}, { fetch: (url, init) => fetch(url, init) }]) {
        result.push((await connectBus('/api', { ...options, lastEventId: 0 }).next()).value.data)
        result.push(await (await resumingFetch(options)('api', { method: 'POST' })).text())
      }`,
      (req, res) => (req.method === 'POST' ? res.end('text') : serveSse(bus, req, res)),
      'demo:secret@',
    )
    await shows(['event', 'text', 'event', 'text'])
  })

  test("the EventSource of the manual resumes on the README's server after a disconnect", async () => {
    const fences = fencesOf('README.md', await readFile(join(ROOT, 'README.md'), 'utf8'))
    const file = join(project().directory, 'readme-server.mjs')
    await writeFile(file, fences.find(({ directive }) => directive.kind === 'serve')?.text ?? '')
    const proxy = await chaosProxy((await startServer(file)).port)
    const page = await open(proxy.url)
    await page.evaluate('window.ids = []; console.log = ({ id }) => ids.push(id); undefined')
    await page.evaluate(printedWith('start/sse.md', 'new EventSource'))
    const ids = async () => (await page.evaluate('ids')) as number[]
    await untilAsync(async () => (await ids()).length >= 1, 'an event')
    const before = (await ids()).length
    proxy.cut()
    await expect.poll(async () => (await ids()).length, { timeout: 20_000 }).toBeGreaterThan(before + 2)
    const received = await ids()
    expect(received).toEqual(received.map((_, n) => (received[0] as number) + n))
  })

  test('the page without a bundler catches up after a disconnect and a reload, and reports a restart', async () => {
    const file = join(project().directory, 'server.mjs')
    await writeFile(file, await readFile(join(ROOT, 'examples/recipes/page-without-bundler.mjs')))
    const start = () => startServer(file)
    const first = await start()
    const proxy = await chaosProxy(first.port)
    const page = await open(proxy.url)
    const lines = () => page.$$eval('li', (items) => items.map(({ textContent }) => textContent))
    async function expectSteps(count: number) {
      await untilAsync(async () => (await lines()).length >= count, `${count} steps`)
      const shown = await lines()
      expect(shown).toEqual(shown.map((_, n) => `step ${n + 1}`))
      return shown.length
    }
    const shown = await expectSteps(1)
    proxy.cut()
    await expectSteps(shown + 2)
    await page.reload()
    await expectSteps(shown + 2)
    proxy.target = (await start()).port
    first.child.kill()
    await expect
      .poll(async () => (await lines()).join(), { timeout: 20_000 })
      .toMatch(/missing here\),step 1/)
  })

  const counting = { initial: 0, reduce: (count: number) => count + 1 }
  const COUNTING = '{ initial: 0, reduce: (count) => count + 1 }'

  describe.each([false, true])('with longPolling: %s', (longPolling) => {
    test('a store stays exact through disconnects and an overflow of the ring', async () => {
      const bus = new EventBus({ ringSize: 5 })
      const snapshot = createProjection(bus, counting)
      const { proxy, shows } = await openApp(
        `import { createStore } from '/state.js'
        const store = createStore('/api', { ...${COUNTING}, longPolling: ${longPolling} })
        store.subscribe(() => (window.result = store.getSnapshot()))`,
        (req, res) => void serveSse(bus, req, res, { snapshot, retryMs: 20 }),
      )
      for (const count of [1, 3, 20, 1]) {
        for (let n = 0; n < count; n++) bus.publish({ type: 'tick' })
        await shows(bus.lastEventId)
        proxy.cut()
      }
    })

    // 150 names no longer fit into a URL.
    test.each([3, 150])('%i channels get each event once through disconnects', async (count) => {
      const rooms = new BusRegistry()
      const names = Array.from({ length: count }, (_, n) => `${n}`.padStart(40, 'room'))
      const { page, proxy, shows } = await openApp(
        `import { connectBus, connectChannels } from '/client.js'
        const events = connectChannels('/api', { longPolling: ${longPolling} })
        const names = ${JSON.stringify(names)}
        window.result = names.map(() => [])
        names.forEach(async (name, n) => {
          for await (const { id, data } of connectBus(events.channel(name), { lastEventId: 0 })) if (id) result[n].push(data)
        })`,
        (req, res) => void serveChannels((name) => ({ bus: rooms.get(name) }), req, res, { retryMs: 20 }),
      )
      const expected = names.map(() => [] as string[])
      for (let round = 0; round < 3; round++) {
        if (round > 0) proxy.cut()
        for (const [n, name] of names.entries()) {
          expected[n]?.push(`${rooms.get(name).publish({ type: 'said', data: `${n} ü ${round}` })?.data}`)
        }
        await shows(expected)
      }
      await page.goto('about:blank')
      await until(() => rooms.stats().subscribers === 0)
    })
  })

  test('resumingFetch continues a response from its last byte', async () => {
    const { calls, handler } = scripted()
    const { proxy, shows } = await openApp(
      `import { resumingFetch } from '/fetch.js'
      const response = await resumingFetch()('/api', { method: 'POST', body: 'question' })
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
      window.result = ''
      for (let read; !(read = await reader.read()).done; ) result += read.value
      result += '(end)'`,
      toNodeHandler(resumable(handler)),
    )
    await until(() => calls.length > 0)
    let text = ''
    for (const word of ['Grüße ', '🌍 ', 'again']) {
      calls[0]?.write(word)
      text += word
      await shows(text)
      proxy.cut()
    }
    calls[0]?.end()
    await shows(`${text}(end)`)
    expect(calls).toHaveLength(1)
  })
})
