/**
 * A page that shows the state of a busy server, in React and Chromium. It may show an old state, but none that the server
 * never had.
 *
 * `STATE_LOADS` sets how often it is loaded.
 */

import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import type { Browser, Page } from 'playwright-core'
import { createElement } from 'react'
import { renderToString } from 'react-dom/server'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { createStore } from '../../src/extensions/state/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { formatCursor } from '../../src/wire/last-event-id/index.ts'
import { type ChaosProxy, chaosProxy } from '../support/network/chaos-proxy.ts'
import { sum, textOf } from '../support/state/sum.ts'
import { SumServer } from '../support/state/sum-server.ts'
import { until } from '../support/until.ts'
import { describeInBrowser, faultsOf, launchBrowser } from './browser.ts'
import { SumView } from './sum-view.ts'

const LOADS = Number(process.env.STATE_LOADS ?? 20)
const PATIENCE = 30_000
const RING_SIZE = 100
const EVENT_EVERY_MS = 3

/** The page as a script, with React as it is built for production, or as it is while one develops. */
async function bundle(mode: 'production' | 'development'): Promise<Uint8Array> {
  const { outputFiles } = await build({
    entryPoints: [fileURLToPath(new URL('sum-page.ts', import.meta.url))],
    bundle: true,
    write: false,
    format: 'esm',
    jsx: 'automatic',
    define: { 'process.env.NODE_ENV': JSON.stringify(mode) },
  })
  return outputFiles[0]?.contents as Uint8Array
}

describeInBrowser('a React page with a store', () => {
  let browser: Browser
  let scripts: Record<string, Uint8Array>
  let server: SumServer
  let http: Server
  let path: ChaosProxy
  let busy: ReturnType<typeof setInterval>
  let page: Page
  let shown: string[]

  beforeAll(async () => {
    browser = await launchBrowser()
    scripts = { '/page.js': await bundle('production'), '/strict.js': await bundle('development') }
  })

  afterAll(() => browser?.close())

  beforeEach(async () => {
    server = new SumServer(RING_SIZE)
    http = createServer((req, res) => {
      if (req.url === '/events') void serveSse(server.bus, req, res, { snapshot: server.snapshot })
      else if (req.url && req.url in scripts)
        res.setHeader('content-type', 'text/javascript').end(scripts[req.url])
      else res.setHeader('content-type', 'text/html').end(htmlFor(req.url))
    })
    await new Promise<void>((resolve) => http.listen(0, '127.0.0.1', resolve))
    path = await chaosProxy((http.address() as AddressInfo).port)
    busy = setInterval(() => server.publish(1), EVENT_EVERY_MS)
    shown = []
    page = await browser.newPage()
    await page.clock.install()
    await page.exposeFunction('onShown', (text: string) => shown.push(text))
    await page.addInitScript(() => {
      const tell = () =>
        (window as unknown as { onShown(text: string | null): void }).onShown(document.body.textContent)
      document.addEventListener('DOMContentLoaded', () => {
        new MutationObserver(tell).observe(document.body, {
          childList: true,
          characterData: true,
          subtree: true,
        })
      })
    })
  })

  afterEach(async () => {
    clearInterval(busy)
    await page.close()
    server.bus.close({ drain: false })
    http.closeAllConnections()
    http.close()
  })

  function htmlFor(url: string | undefined): string {
    if (url === '/strict')
      return '<!doctype html><script type=module src=strict.js></script><main data-stores=2></main>'
    const head = '<!doctype html><script type=module src=page.js></script>'
    if (url !== '/rendered') return `${head}<main></main>`
    const { bus, state: initial } = server
    const taken = { initial, lastEventId: formatCursor({ id: bus.lastEventId, epoch: bus.epoch }) }
    const store = createStore('/events', { ...sum, ...taken })
    const html = renderToString(createElement(SumView, { store, initial }))
    return `${head}<main data-taken='${JSON.stringify(taken)}'>${html}</main>`
  }

  /** Resolves when the page has every event that was published by now. */
  function untilCurrent(): Promise<void> {
    const { count } = server.state
    const isCurrent = () => Number.parseInt(shown.at(-1) ?? '', 10) >= count
    return until(isCurrent, `${count} events, not ${shown.at(-1)}`, PATIENCE)
  }

  /** Stops the events. Resolves when the page has the last state. */
  function untilEqual(): Promise<void> {
    clearInterval(busy)
    const last = textOf(server.state)
    return until(() => shown.at(-1) === last, `${last}, not ${shown.at(-1)}`, PATIENCE)
  }

  const expectNoMix = () => expect(shown.filter((text) => !server.states.has(text))).toEqual([])

  it(`is right after each of ${LOADS} loads`, async () => {
    for (let load = 0; load < LOADS; load++) {
      server.lag = load % 3 ? undefined : load % RING_SIZE
      await page.goto(path.url)
      shown.length = 0
      await untilCurrent()
      expectNoMix()
    }
  }, 300_000)

  it('goes on from the state that a server has rendered', async () => {
    const faults = faultsOf(page, () => false)
    server.publish(50)
    await page.goto(new URL('/rendered', path.url).href)
    await untilCurrent()
    expectNoMix()
    expect(Number.parseInt(shown[0] ?? '', 10)).toBeGreaterThanOrEqual(50)
    expect(faults).toEqual([])
  })

  it('is right with two stores, in the strict mode of React', async () => {
    const faults = faultsOf(page, (text) => /net::ERR_/.test(text))
    await page.goto(new URL('/strict', path.url).href)
    const halves = () => page.evaluate(() => document.querySelector('main')?.textContent ?? '')
    const untilBothAreEqual = () => {
      const last = textOf(server.state)
      return expect.poll(halves, { timeout: PATIENCE }).toBe(last + last)
    }
    await until(() => shown.length > 10, 'some events')
    path.cut()
    server.publish(2 * RING_SIZE)
    clearInterval(busy)
    await untilBothAreEqual()
    server.publish(1)
    await untilBothAreEqual()
    // One after the other, so a text is two states that the server had.
    const isKnown = (text: string) =>
      [...text].some((_, at) => server.states.has(text.slice(0, at)) && server.states.has(text.slice(at)))
    expect(shown.filter((text) => !isKnown(text))).toEqual([])
    expect(faults).toEqual([])
  })

  const incidents: Record<string, () => unknown> = {
    'a cut': () => path.cut(),
    'a sleep in which its connection died': async () => {
      path.silence()
      server.publish(RING_SIZE / 4)
      await page.clock.fastForward(20_000)
    },
    'a gap that is larger than the ring': () => {
      path.cut()
      server.publish(2 * RING_SIZE)
    },
    'a gap, from a node that lags behind': () => {
      server.lag = RING_SIZE / 2
      path.cut()
      server.publish(2 * RING_SIZE)
    },
    'a restart of the server': () => {
      server.restart()
      server.publish(5)
    },
    'a restart with more events than before': () => {
      const { count } = server.state
      server.restart()
      server.publish(count + RING_SIZE)
    },
  }

  it.each(Object.keys(incidents))('is right again after %s', async (name) => {
    await page.goto(path.url)
    await untilCurrent()
    await incidents[name]?.()
    await untilEqual()
    expectNoMix()
  })
})
