/** The guide's pages and the demo's client, against a scripted bridge that reports a move. */
import { join } from 'node:path'
import { build } from 'esbuild'
import type { Browser, WebSocketRoute } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { until } from '../support/until.ts'
import { startAcp } from './acp.ts'
import { describeInBrowser, launchBrowser } from './browser.ts'
import type { Served } from './demo.ts'

const IN_USE = { code: -32603, message: 'in use', data: { code: 'session_in_use' } }
const PAGES = ['guide', 'demo'].flatMap((source) => [1, 2].map((version) => ({ source, version })))

async function bundleRecipe(version: number) {
  const entryPoints = [join(import.meta.dirname, `../../examples/recipes/acp/client-v${version}.ts`)]
  const { outputFiles } = await build({
    entryPoints,
    bundle: true,
    format: 'esm',
    write: false,
    nodePaths: [join(import.meta.dirname, '../node_modules')],
    logLevel: 'error',
  })
  return outputFiles[0]?.text ?? ''
}

describeInBrowser('a session that has moved', () => {
  let browser: Browser
  let served: Served

  beforeAll(async () => {
    browser = await launchBrowser()
    served = await startAcp()
  })

  afterAll(async () => {
    await browser?.close()
    await served?.stop()
  })

  describe.each(PAGES)('in the $source, version $version', ({ source, version }) => {
    async function openMoved() {
      const page = await browser.newPage()
      onTestFinished(() => page.close())
      const bridge = { sessions: 0, loads: 0, responses: 0, isInUse: false }
      let socket: WebSocketRoute
      const send = (message: object) => socket.send(JSON.stringify({ jsonrpc: '2.0', ...message }))
      await page.routeWebSocket(/\/acp/, (route) => {
        route.onMessage((text) => {
          const respond = (message: object) => route.send(JSON.stringify({ jsonrpc: '2.0', ...message }))
          const { id, method } = JSON.parse(`${text}`)
          if (method === undefined) bridge.responses += 1
          else if (method === 'initialize') {
            respond({ id, result: { protocolVersion: version, info: { name: 'mock', version: '1' } } })
          } else if (method === 'session/new') {
            socket ??= route
            respond({ id, result: { sessionId: `s${++bridge.sessions}` } })
          } else if (method === (version === 1 ? 'session/load' : 'session/resume')) {
            bridge.loads += 1
            respond(bridge.isInUse ? { id, error: IN_USE } : { id, result: {} })
          }
        })
      })
      if (source === 'guide') {
        const body = await bundleRecipe(version)
        await page.route('**/sessions.js', (route) => route.fulfill({ contentType: 'text/javascript', body }))
      }
      /** Resolves when the page has handled all earlier messages. */
      const roundTrip = async () => {
        const before = bridge.responses
        send({ id: `probe ${before}`, method: '_test/probe', params: {} })
        await until(() => bridge.responses > before, 'a response of the page', 60_000)
      }
      const resync = (params: object) => {
        send({ method: '_resumable_bus/state_resync_required', params })
        return roundTrip()
      }
      await page.goto(`${served.url}/sessions.html`)
      await until(() => bridge.sessions > 0, 'a session', 60_000)
      await roundTrip()
      await resync({ sessionId: 's1', reason: 'session_moved' })
      const button = page.getByRole('button', { name: 'Continue here' })
      await button.waitFor()
      const expectState = async (expected: { loads: number; buttons: number }) => {
        await until(() => bridge.loads >= expected.loads, 'a load', 60_000)
        await roundTrip()
        expect({ buttons: await button.count(), loads: bridge.loads }).toEqual(expected)
      }
      return { page, bridge, button, send, resync, roundTrip, expectState }
    }

    it('is loaded only when the user asks, also after a refusal', async () => {
      const { bridge, button, resync, expectState } = await openMoved()
      await resync({ reason: 'too_large' })
      await resync({ sessionId: 's1', reason: 'reopen_failed' })
      await resync({ sessionId: 's1', reason: 'session_moved' })
      await expectState({ loads: 0, buttons: 1 })

      bridge.isInUse = true
      await button.click()
      await expectState({ loads: 1, buttons: 1 })
      await resync({ sessionId: 's1', reason: 'history_available' })
      await expectState({ loads: 1, buttons: 1 })

      bridge.isInUse = false
      await button.click()
      await expectState({ loads: 2, buttons: 0 })
      await resync({ sessionId: 's1', reason: 'history_available' })
      await expectState({ loads: 3, buttons: 0 })
    })

    it('shows no text between the gap and the next history', async () => {
      const { page, send, roundTrip } = await openMoved()
      async function shows(text: string) {
        const update = {
          sessionUpdate: 'agent_message_chunk',
          messageId: 'm',
          content: { type: 'text', text },
        }
        send({ method: 'session/update', params: { sessionId: 's1', update } })
        await roundTrip()
        return (await page.textContent('body'))?.includes(text)
      }
      expect(await shows('after a hole')).toBe(false)
      send({ method: '_resumable_bus/history', params: { sessionId: 's1' } })
      expect(await shows('from the start')).toBe(true)
    })

    it('is loaded without asking once the client has reopened it', async () => {
      const { resync, expectState } = await openMoved()
      await resync({ sessionId: 's1', reason: 'session_reopened' })
      await expectState({ loads: 1, buttons: 0 })
    })
  })
})
