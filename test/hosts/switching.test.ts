/** Unmodified clients of hand-written routes, on the routes of docs/guides/switching.md and docs/integrations/htmx.md. */

import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createServer, type RequestListener, type ServerResponse } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import type { Browser } from 'playwright-core'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { describeInBrowser, launchBrowser } from '../demo/browser.ts'
import { printedWith } from '../support/manual/printed.ts'
import { describeHost } from './support.ts'

/** The clients are resolved at run time, because the type check does not install them. */
const { resolve } = createRequire(import.meta.url)
const eventually = <Value>(read: () => Value) => expect.poll(read, { timeout: 30_000 })

async function listen(handler: RequestListener): Promise<string> {
  const server = createServer(handler).listen(0, '127.0.0.1')
  onTestFinished(() => server.close().closeAllConnections())
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

async function startRoute(options: Parameters<typeof serveSse>[3], page = '') {
  const bus = new EventBus({ ringSize: 3 })
  onTestFinished(() => bus.close())
  let stream: ServerResponse | undefined
  let failures = 0
  const url = await listen((req, res) => {
    if (!req.url?.startsWith('/events')) {
      res.setHeader('content-type', 'text/html; charset=utf-8')
      res.end(page.replace('CURSOR', `${bus.epoch}:${bus.lastEventId}`))
    } else if (failures-- > 0) {
      res.writeHead(502).end()
    } else {
      stream = res
      void serveSse(bus, req, res, { retryMs: 10, heartbeatMs: 20, ...options })
    }
  })

  /** Publishes before, during and after a disconnect, and expects the client to get the `received` events. */
  async function disconnectOnce(
    dataOf: (step: number) => unknown,
    read: () => number[] | Promise<number[]>,
    { badGateways = 0, received = [1, 2, 3, 4] } = {},
  ): Promise<void> {
    const publish = (step: number) => bus.publish({ type: 'row', data: dataOf(step) })
    await eventually(() => bus.subscriberCount).toBe(1)
    publish(1)
    await eventually(read).toEqual([1])
    failures = badGateways
    const dropped = stream?.destroy()
    publish(2)
    publish(3)
    await eventually(() => stream !== dropped).toBe(true)
    publish(4)
    await eventually(read).toEqual(received)
  }
  return { url, bus, disconnectOnce, drop: () => stream?.destroy() }
}

describeHost('clients of a route that has switched', () => {
  test('smee-client forwards every webhook once across a dropped connection', async () => {
    const { SmeeClient } = await import(resolve('smee-client'))
    const { url, disconnectOnce } = await startRoute({
      data: 'payload',
      greeting: { event: 'ready', data: {} },
      heartbeatEvent: { event: 'ping', data: {} },
    })
    const steps: number[] = []
    const target = await listen(async (req, res) => {
      steps.push(((await json(req)) as { step: number }).step)
      res.end()
    })
    const client = new SmeeClient({ source: `${url}/events`, target, logger: { info() {}, error() {} } })
    onTestFinished(() => client.stop())
    await client.start()
    // It forwards concurrently, so the order may differ.
    await disconnectOnce(
      (step) => ({ 'x-github-event': 'push', body: { step } }),
      () => [...steps].sort(),
    )
  })

  describeInBrowser("htmx's SSE extension in Chromium", () => {
    const PLAIN = '<div hx-ext="sse" sse-connect="/events"><ul sse-swap="row" hx-swap="beforeend"></ul></div>'
    let browser: Browser
    beforeAll(async () => {
      browser = await launchBrowser()
    })
    afterAll(() => browser?.close())

    const HTMX_2 = {
      scripts: ['htmx.org/dist/htmx.min.js', 'htmx-ext-sse/sse.js'],
      options: { event: true, greeting: { data: 'connected' }, heartbeatEvent: { data: 'ping' } },
    }
    const HTMX_4 = { scripts: ['htmx4/dist/htmx.min.js', 'htmx4/dist/ext/hx-sse.js'], options: {} }
    const rowOf = (step: number) => `<li class="row">\n\n${step}\n</li>`
    const markupWith = (attribute: string) => printedWith('integrations/htmx.md', attribute)

    async function check(
      { scripts, options }: typeof HTMX_4,
      body: string,
      outage?: { badGateways: number; received?: number[] },
    ) {
      let head = '<!doctype html>'
      for (const file of scripts) {
        const code = await readFile(new URL(`node_modules/${file}`, import.meta.url), 'base64')
        head += `<script src="data:text/javascript;base64,${code}"></script>`
      }
      const { url, bus, disconnectOnce, drop } = await startRoute({ data: 'text', ...options }, head + body)
      const page = await browser.newPage()
      onTestFinished(() => page.close())
      await page.goto(url)
      const read = async () => (await page.locator('li.row').allTextContents()).map(Number)
      await disconnectOnce(rowOf, read, outage)
      function loseRow5() {
        drop()
        for (const step of [5, 6, 7, 8]) bus.publish({ type: 'row', data: rowOf(step) })
      }
      const shown = async () => (await page.locator('li').allInnerTexts()).join()
      return { page, bus, drop, loseRow5, shown }
    }

    test('version 2 gets every event once across a dropped connection', () => check(HTMX_2, PLAIN))

    test('version 2 loses events after a 502, as the guide says', () =>
      check(HTMX_2, PLAIN, { badGateways: 1, received: [1, 4] }))

    test("version 2 resumes after a 502 and reloads after a gap with the guide's markup", async () => {
      const { page, loseRow5 } = await check(HTMX_2, markupWith('sse-swap'), { badGateways: 2 })
      const reloaded = page.waitForEvent('load')
      loseRow5()
      await reloaded
    })

    test.each(['connected', 'disconnected'])(
      'version 4 resumes after a 502, and shows a gap and an end while %s',
      async (state) => {
        const markup = markupWith('hx-sse:connect')
        // The script has already run once, as when the fragment is swapped in again.
        const earlier = `${markup.replace(/hx-sse:connect=".*?"/, '')}<script>document.querySelector('#log').remove()</script>`
        const { bus, drop, loseRow5, shown } = await check(HTMX_4, earlier + markup, { badGateways: 2 })
        const rows = '1,2,3,4,Some rows are missing,6,7,8'
        loseRow5()
        await eventually(shown).toBe(rows)
        if (state === 'disconnected') drop()
        bus.end()
        await eventually(shown).toBe(`${rows},Finished`)
      },
    )
  })
})
