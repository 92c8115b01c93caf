/** `resumingFetch` in a page, against an endpoint of another origin that has the CORS of its framework and no more. */

import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import { Hono } from 'hono'
import { cors } from 'hono/cors'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import type { resumingFetch } from '../../src/integrations/fetch/index.ts'
import { resumable } from '../../src/integrations/fetch/index.ts'
import { cuttingProxy, serveFetch, wordsOf } from '../support/fetch/server.ts'
import { streamOf } from '../support/fetch/wire.ts'
import { describeInBrowser, launchBrowser } from './browser.ts'

const WORDS = wordsOf(2000)

/** An empty page of an origin of its own, whose global `post` is a `resumingFetch()`. */
async function openPage(browser: Browser): Promise<Page> {
  const { outputFiles } = await build({
    entryPoints: [fileURLToPath(new URL('../../src/integrations/fetch/index.ts', import.meta.url))],
    bundle: true,
    format: 'iife',
    globalName: 'client',
    footer: { js: 'globalThis.post = client.resumingFetch()' },
    write: false,
  })
  const html = `<!doctype html><link rel="icon" href="data:,"><script>${outputFiles[0]?.text}</script>`
  const server = createServer((_, res) => void res.setHeader('content-type', 'text/html').end(html))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const context = await browser.newContext()
  onTestFinished(async () => {
    await context.close()
    server.close()
  })
  const page = await context.newPage()
  await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`)
  return page
}

declare const post: ReturnType<typeof resumingFetch>

describeInBrowser('an answer from another origin', () => {
  let browser: Browser

  beforeAll(async () => {
    browser = await launchBrowser()
  })

  afterAll(async () => {
    await browser?.close()
  })

  it('is whole through cuts, and that of one run', async () => {
    const asked: string[] = []
    const answer = resumable(async (request) => {
      const question = await request.text()
      asked.push(question)
      return new Response(question === 'long' ? streamOf(WORDS) : question)
    })
    const app = new Hono().use(cors()).post('/chat', ({ req }) => answer(req.raw))
    const path = await cuttingProxy(await serveFetch(app.fetch), 4000)
    const page = await openPage(browser)
    const ask = (question: string) =>
      page.evaluate(
        async ([url, body]) => (await post(`${url}chat`, { method: 'POST', body: body as string })).text(),
        [path.proxy.url, question],
      )
    // A request is repeated only where one has had an answer before.
    expect(await ask('short')).toBe('short')
    path.isCutting = true
    path.proxy.cut()
    expect(await ask('long')).toBe(WORDS.join(''))
    expect(asked).toEqual(['short', 'long'])
    expect(path.proxy.cuts).toBeGreaterThan(5)
  })

  it('is stopped by an abort', async () => {
    let signal: AbortSignal | undefined
    const answer = resumable((request) => {
      signal = request.signal
      return new Response(
        new ReadableStream({ start: (body) => body.enqueue(new TextEncoder().encode('word')) }),
      )
    })
    const app = new Hono().use(cors()).post('/chat', ({ req }) => answer(req.raw))
    const port = await serveFetch(app.fetch)
    const page = await openPage(browser)
    await page.evaluate(async (url) => {
      const abort = new AbortController()
      const { body } = await post(url, { method: 'POST', signal: abort.signal })
      await body?.getReader().read()
      abort.abort()
    }, `http://127.0.0.1:${port}/chat`)
    await vi.waitFor(() => expect(signal?.aborted).toBe(true), 10_000)
  })
})
