/** A page in Chromium with the `fetch` of "Login gateways", behind a gateway that redirects to another origin. */

import { createServer, type RequestListener } from 'node:http'
import { transformSync } from 'esbuild'
import { expect, test } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { describeInBrowser } from '../demo/browser.ts'
import { usePackedProject } from '../package/support/project.ts'
import { listen } from '../support/http/write-rules.ts'
import { printedWith } from '../support/manual/printed.ts'
import { openPage, serveClientFiles } from './client-page.ts'

describeInBrowser('behind a login gateway', () => {
  const project = usePackedProject()
  const files: RequestListener = (req, res) => serveClientFiles(project(), req, res)

  test('a stream and a chat learn that the login has expired, without a visit to the sign-on service', async () => {
    const bus = new EventBus()
    const visits: unknown[] = []
    const signOn = await listen(createServer((req, res) => res.end(`${visits.push(req.url)}`)))
    let isExpired = false
    const app = createServer((req, res) => {
      if (isExpired) return res.writeHead(302, { location: `http://127.0.0.1:${signOn.port}/` }).end()
      return req.url?.startsWith('/events') ? serveSse(bus, req, res) : files(req, res)
    })
    const page = await openPage(`http://127.0.0.1:${(await listen(app)).port}/`)
    const printed = printedWith('production/hosts.md', 'opaqueredirect').replace('export ', '')
    await page.evaluate(`(async () => {
      const [{ watchBus }, { resumingFetch }] = await Promise.all([import('/dist/client.js'), import('/dist/fetch.js')])
      ${transformSync(printed, { loader: 'ts' }).code}
      watchBus('/events', { fetch: gatewayFetch, onEvent() {}, onStatus: (status) => (globalThis.state = status) })
      globalThis.ask = () => resumingFetch({ fetch: gatewayFetch, assumeResumable: true })('/chat', { method: 'POST' })
    })()`)
    await expect.poll(() => page.evaluate('globalThis.state')).toBe('live')

    isExpired = true
    app.closeAllConnections()
    await expect.poll(() => page.evaluate('state')).toBe('closed')
    expect(await page.evaluate('ask().then(({ status }) => status)')).toBe(401)
    expect(visits).toEqual([])
  })
})
