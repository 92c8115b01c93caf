/** Many tabs and many rooms in Chromium. An ordinary request that had to wait for a stream would never finish. */

import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { createServer, request, type ServerResponse } from 'node:http'
import { createSecureServer } from 'node:http2'
import type { AddressInfo, Server } from 'node:net'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import { type Browser, type BrowserContext, chromium, type Page } from 'playwright-core'
import { createClient } from 'redis'
import { afterEach, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest'
import { createRedisBus } from '../../src/backends/redis/index.ts'
import { BusRegistry } from '../../src/index.ts'
import { type NodeRequest, type NodeResponse, serveSse } from '../../src/server/node/index.ts'
import { range } from '../support/bus/frames.ts'
import { freePort } from '../support/network/free-port.ts'
import { Program } from '../support/programs.ts'
import { RedisServer } from '../support/redis/server.ts'
import { until, untilAsync, within } from '../support/until.ts'
import { describeInBrowser, launchBrowser } from './browser.ts'
import { digest } from './tabs-state.ts'

const INSECURE_HOST = 'insecure.test'
const PATIENCE = 60_000
const HTML = '<!doctype html><link rel="icon" href="data:,"><script type="module" src="/page.js"></script>'

type Handler = (req: NodeRequest, res: NodeResponse) => void

let script: string

/** Serves the page, and keeps track of what else is asked of `handler`. */
class Front {
  /** The responses that are not polls, by the `tab` in the URL of their page. */
  readonly streams = new Map<NodeResponse, string | null>()
  polls = 0
  port = 0

  static async start(handler: Handler, create: (handler: Handler) => Server = createServer): Promise<Front> {
    const front = new Front()
    const server = create((req, res) => front.#handle(req, res, handler)).listen(0, '127.0.0.1')
    await once(server, 'listening')
    onTestFinished(() => void server.close())
    front.port = (server.address() as AddressInfo).port
    return front
  }

  #handle(req: NodeRequest, res: NodeResponse, handler: Handler): void {
    const url = `${req.url}`
    if (!/^\/(events|rooms)/.test(url)) {
      res.setHeader('content-type', url === '/page.js' ? 'text/javascript' : 'text/html')
      res.end(url === '/page.js' ? script : HTML)
      return
    }
    if (req.headers['sse-poll'] || url.includes('ssePoll')) this.polls++
    else {
      this.streams.set(res, new URL(`${req.headers.referer}`).searchParams.get('tab'))
      res.once('close', () => this.streams.delete(res))
    }
    handler(req, res)
  }

  untilStreaming(...tabs: number[]): Promise<void> {
    const streaming = () => `${[...this.streams.values()].map(Number).sort((a, b) => a - b)}`
    return until(() => streaming() === `${tabs}`, `tabs ${tabs} to stream`, PATIENCE).catch((error) => {
      throw new Error(`${error.message}, but tabs ${streaming()} do`)
    })
  }
}

/** Rooms in this process. Each has had one event, so its state is 1. */
function localRooms(): Handler {
  const rooms = new BusRegistry()
  onTestFinished(() => rooms.close())
  const options = {
    snapshot: () => ({ data: 1, lastEventId: 0 }),
    headers: { 'access-control-allow-origin': '*' },
  }
  return (req, res) => void serveSse(rooms.get(`${req.url}`.replace(/\?.*/, '')), req, res, options)
}

function http2Server(handler: Handler): Server {
  const args = 'req -x509 -newkey rsa:2048 -nodes -keyout - -subj /CN=localhost -days 1'.split(' ')
  const pem = execFileSync('openssl', args, { stdio: ['ignore', 'pipe', 'ignore'] })
  return createSecureServer({ key: pem, cert: pem }, handler)
}

const statesOf = (page: Page) => page.evaluate('window.states?.()')
const untilShown = (page: Page, states: number[]) =>
  untilAsync(
    async () => `${await statesOf(page)}` === `${states}`,
    `${page.url()} to show ${states}`,
    PATIENCE,
  )
const post = (page: Page) =>
  within(
    page.evaluate(() => fetch('/save', { method: 'POST' }).then(({ status }) => status)),
    'a POST',
    PATIENCE,
  )

describeInBrowser('tabs', () => {
  let launched: Browser
  let context: BrowserContext

  beforeAll(async () => {
    const entryPoints = [fileURLToPath(new URL('tabs-page.ts', import.meta.url))]
    script = `${(await build({ entryPoints, bundle: true, write: false, format: 'esm' })).outputFiles[0]?.text}`
  })
  beforeEach(async () => {
    const port = await freePort()
    launched = await launchBrowser({
      args: [
        `--host-resolver-rules=MAP ${INSECURE_HOST} 127.0.0.1`,
        `--remote-debugging-port=${port}`,
        '--no-proxy-server',
        '--ignore-certificate-errors',
      ],
      ignoreDefaultArgs: ['--disable-back-forward-cache', '--disable-background-timer-throttling'],
    })
    // In a context of its own, Playwright shows every tab as visible and focused, and none can be frozen.
    // Version 1.66 does that even with `noDefaults`, so `test/package.json` stays at 1.65.
    const attached = await chromium.connectOverCDP(`http://127.0.0.1:${port}`, { noDefaults: true })
    context = attached.contexts()[0] as BrowserContext
  })
  afterEach(() => launched?.close())

  async function openTab(url: string): Promise<Page> {
    const page = await context.newPage()
    await page.goto(url)
    return page
  }

  it.each(['localhost', INSECURE_HOST])(
    'on %s, 20 with 12 channels each end with the state of two processes, whatever happens',
    { timeout: 300_000 },
    async (host) => {
      const redis = await RedisServer.start()
      const startProcess = async () => {
        const program = await Program.start('demo/tabs-server.ts', redis.url)
        return { program, port: await program.said<number>() }
      }
      const processes = [await startProcess(), await startProcess()]
      let turn = 0
      const front = await Front.start(({ method, url: path, headers }, outgoing) => {
        const res = outgoing as ServerResponse
        const port = processes[turn++ % 2]?.port
        const upstream = request(
          { host: '127.0.0.1', port, method, path, headers, agent: false },
          (response) => {
            res.writeHead(response.statusCode as number, { 'content-type': 'text/event-stream' })
            response.on('error', () => res.destroy()).pipe(res)
          },
        )
        upstream.on('error', () => (res.headersSent ? res.destroy() : res.writeHead(502).end())).end()
        res.once('close', () => upstream.destroy())
      })

      const client = createClient({ url: redis.url })
      const rooms = new BusRegistry({ create: (key) => createRedisBus({ client, key }) })
      onTestFinished(() => rooms.close())
      const states = Array<number>(30).fill(digest.initial)
      let published = 0
      const publishToAll = () =>
        Promise.all(
          states.map(async (_, room) => {
            const event = await (await rooms.get(`${room}`)).publish({ type: 'add', data: ++published })
            states[room] = digest.reduce(states[room] as number, event as { data: unknown })
          }),
        )

      const roomsOf = (tab: number) => range(tab, tab + 11).map((room) => room % 30)
      const tabs = new Map<number, Page>()
      const errors: Error[] = []
      for (const tab of range(1, 20)) {
        const page = await openTab(`http://${host}:${front.port}/?tab=${tab}&rooms=${roomsOf(tab)}`)
        tabs.set(
          tab,
          page.on('pageerror', (error) => errors.push(error)),
        )
        await publishToAll()
      }
      const take = (tab: number) => {
        const page = tabs.get(tab) as Page
        tabs.delete(tab)
        return page
      }
      const expectAllToBeCurrent = async () => {
        await publishToAll()
        for (const [tab, page] of tabs) {
          expect(await post(page)).toBe(200)
          await untilShown(
            page,
            roomsOf(tab).map((room) => states[room] as number),
          )
        }
      }
      expect(await tabs.get(1)?.evaluate('isSecureContext')).toBe(host === 'localhost')
      await front.untilStreaming(18, 19, 20)
      await expectAllToBeCurrent()

      for (const res of front.streams.keys()) res.destroy()
      await expectAllToBeCurrent()

      for (const at of [0, 1]) {
        processes[at]?.program.kill()
        await publishToAll()
        processes[at] = await startProcess()
      }
      await expectAllToBeCurrent()

      await tabs.get(1)?.bringToFront()
      await front.untilStreaming(1, 19, 20)

      await tabs.get(20)?.bringToFront()
      await take(1).close()
      await front.untilStreaming(18, 19, 20)

      const frozen = take(20)
      const session = await context.newCDPSession(frozen)
      await session.send('Page.setWebLifecycleState', { state: 'frozen' })
      await front.untilStreaming(17, 18, 19)
      await expectAllToBeCurrent()

      const crashing = take(19)
      ;(await context.newCDPSession(crashing)).send('Page.crash').catch(() => {})
      await front.untilStreaming(16, 17, 18)

      await session.send('Page.setWebLifecycleState', { state: 'active' })
      tabs.set(20, frozen)
      await expectAllToBeCurrent()
      expect(errors).toEqual([])
    },
  )

  it('that wait in the back/forward cache hold no connection, and resume on return', async () => {
    const front = await Front.start(localRooms())
    const urlOf = (tab: number) => `http://localhost:${front.port}/?tab=${tab}&rooms=a&separately`
    const page = await openTab(urlOf(1))
    for (const tab of range(2, 8)) {
      await untilShown(page, [1])
      await page.goto(urlOf(tab))
      await front.untilStreaming(tab)
    }
    await page.evaluate('history.back()')
    await front.untilStreaming(7)
    const session = await context.newCDPSession(page)
    const { result } = await session.send('Runtime.evaluate', { expression: 'wasRestored' })
    expect(result.value).toBe(true)
  })

  it('on HTTP/2 all stream', async () => {
    const front = await Front.start(localRooms(), http2Server)
    const page = await openTab(`https://localhost:${front.port}/?rooms=${range(1, 8)}&separately`)
    await untilShown(page, Array(8).fill(1))
    expect([front.streams.size, front.polls]).toEqual([8, 0])
  })

  it('learn from a poll that another origin has HTTP/2, and then all stream', async () => {
    const front = await Front.start(localRooms())
    const api = await Front.start(localRooms(), http2Server)
    const query = `rooms=${range(1, 8)}&separately&api=https://localhost:${api.port}`
    await untilShown(await openTab(`http://localhost:${front.port}/?${query}`), Array(8).fill(1))
    await until(() => api.streams.size === 8)
    expect(api.polls).toBeGreaterThan(0)
  })
})
