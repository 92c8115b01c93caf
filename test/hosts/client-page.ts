/** An empty page in Chromium that can import the built clients. */

import { readFile } from 'node:fs/promises'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { basename, join } from 'node:path'
import type { Page } from 'playwright-core'
import { onTestFinished } from 'vitest'
import { launchBrowser } from '../demo/browser.ts'
import type { Project } from '../package/support/project.ts'
import { listen } from '../support/http/write-rules.ts'

/** Serves the package at `/dist`, and the page at any other path. */
export async function serveClientFiles(project: Project, req: IncomingMessage, res: ServerResponse) {
  const [path = ''] = `${req.url}`.split('?')
  if (!path.startsWith('/dist/')) return res.setHeader('content-type', 'text/html').end('<!doctype html>')
  const code = await readFile(join(project.packageDirectory, 'dist', basename(path)))
  return res.setHeader('content-type', 'text/javascript').end(code)
}

/** Its browser is closed after the test. */
export async function openPage(url: string): Promise<Page> {
  const browser = await launchBrowser()
  onTestFinished(() => browser.close())
  const page = await browser.newPage({ ignoreHTTPSErrors: true })
  await page.goto(url)
  return page
}

/**
 * Calls `watchBus` in a page on another port. The function returns the IDs of the events, the resets and what was
 * printed, in order.
 */
export async function watchFromAnotherOrigin(project: Project, url: string): Promise<() => Promise<unknown>> {
  const { host, port } = await listen(createServer((req, res) => serveClientFiles(project, req, res)))
  const page = await openPage(`http://${host}:${port}/`)
  await page.evaluate(`(async () => {
    const { watchBus } = await import('/dist/client.js')
    globalThis.seen = []
    console.error = (text) => seen.push(text)
    watchBus('${url}', { retryMs: 50, onEvent: ({ id }) => seen.push(id), onReset: () => seen.push('reset') })
  })()`)
  return () => page.evaluate('seen')
}
