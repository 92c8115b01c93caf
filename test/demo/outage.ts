/**
 * A page that reads a bus with `connectBus` and its defaults, over a path that fails as networks do. The bus publishes all the
 * time, so every outage hides some events.
 */

import { createServer, type IncomingMessage, request, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import type { Browser, BrowserContext, Page } from 'playwright-core'
import { onTestFinished } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import type { Fate } from '../support/network/chaos-plan.ts'
import { type ChaosProxy, chaosProxy } from '../support/network/chaos-proxy.ts'

const PUBLISH_EVERY_MS = 50

/** A connection that is made while the path is dead. */
const LOST: Fate = {
  place: 'before the request',
  way: 'silence',
  from: 0,
  pieces: Infinity,
  holdMs: 0,
  delayMs: 0,
  stallMs: 0,
}

interface OutageOptions {
  /** The events come from another origin than the page. */
  readonly isCrossOrigin?: boolean
  /** The service wants its present token. The page asks for it before each request. */
  readonly hasTokens?: boolean
}

/** `connectBus` as a script for pages. */
async function buildClient(): Promise<string> {
  const { outputFiles } = await build({
    entryPoints: [fileURLToPath(new URL('../../src/client/index.ts', import.meta.url))],
    bundle: true,
    format: 'esm',
    target: 'es2022',
    write: false,
  })
  return outputFiles[0]?.text ?? ''
}

let client: Promise<string> | undefined

const pageFor = (events: string, options: string) => `<!doctype html><link rel="icon" href="data:,">
<script type="module">
  import { connectBus } from '/client.js'
  globalThis.received = []
  const stream = connectBus('${events}'${options})
  for await (const { id, type } of stream) {
    if (type !== 'replay_complete') received.push(id === undefined ? type : stream.cursor)
  }
</script>`

const TOKEN_OPTIONS = `, {
  headers: async () => ({ authorization: await (await fetch('/token')).text() }),
}`

const listen = (server: Server, port = 0) =>
  new Promise<number>((resolve) => {
    server.listen(port, '127.0.0.1', () => resolve((server.address() as AddressInfo).port))
  })

function closedAfterTest(server: Server): Server {
  onTestFinished(() => {
    server.close()
    server.closeAllConnections()
  })
  return server
}

/** Passes requests on to the service, and answers 502 while it is down. */
function passOn({ method, url, headers }: IncomingMessage, res: ServerResponse, service: Service): void {
  const { port } = service
  const upstream = request({ host: '127.0.0.1', port, method, path: url, headers }, (answer) => {
    res.writeHead(answer.statusCode ?? 500, answer.headers).flushHeaders()
    answer.on('error', () => res.destroy())
    answer.pipe(res)
  })
  upstream.on('error', () => {
    if (res.headersSent) return void res.destroy()
    service.badGateways++
    res.writeHead(502).end()
  })
  res.on('close', () => upstream.destroy())
  upstream.end()
}

/** A service with a bus, which may restart. */
class Service {
  bus = new EventBus()
  port = 0
  token: string | undefined
  /** How often the gateway has answered 502 in its place. */
  badGateways = 0
  #server!: Server

  constructor() {
    const timer = setInterval(() => this.bus.publish({ type: 'tick' }), PUBLISH_EVERY_MS)
    onTestFinished(() => {
      clearInterval(timer)
      this.bus.close()
    })
  }

  async start(): Promise<void> {
    this.#server = closedAfterTest(
      createServer((req, res) => {
        if (this.token !== undefined && req.headers.authorization !== this.token) res.writeHead(401).end()
        else void serveSse(this.bus, req, res, { headers: { 'access-control-allow-origin': '*' } })
      }),
    )
    this.port = await listen(this.#server, this.port)
  }

  /** As a process that is killed. The next one knows nothing of its events. */
  async stop(): Promise<void> {
    const closed = new Promise((resolve) => this.#server.close(resolve))
    this.#server.closeAllConnections()
    await closed
    this.bus.close()
    this.bus = new EventBus()
  }
}

export class Outage {
  readonly service: Service
  readonly context: BrowserContext
  readonly page: Page
  readonly #path: ChaosProxy
  readonly #setDead: (isDead: boolean) => void

  private constructor(
    service: Service,
    context: BrowserContext,
    page: Page,
    path: ChaosProxy,
    setDead: (isDead: boolean) => void,
  ) {
    this.service = service
    this.context = context
    this.page = page
    this.#path = path
    this.#setDead = setDead
  }

  /** Resolves once the page gets events. */
  static async open(
    browser: Browser,
    { isCrossOrigin = false, hasTokens = false }: OutageOptions = {},
  ): Promise<Outage> {
    client ??= buildClient()
    const script = await client
    const service = new Service()
    if (hasTokens) service.token = 'the first'
    await service.start()

    let html = ''
    const gateway = closedAfterTest(
      createServer((req, res) => {
        if (req.url === '/client.js') res.setHeader('content-type', 'text/javascript').end(script)
        else if (req.url === '/token') res.end(service.token)
        else if (req.url === '/') res.setHeader('content-type', 'text/html').end(html)
        else passOn(req, res, service)
      }),
    )
    let isDead = false
    const path = await chaosProxy(await listen(gateway), () => (isDead ? LOST : undefined))
    html = pageFor(isCrossOrigin ? `${path.url}events` : '/events', hasTokens ? TOKEN_OPTIONS : '')

    const context = await browser.newContext()
    onTestFinished(() => context.close())
    const page = await context.newPage()
    await page.clock.install()
    await page.goto(isCrossOrigin ? path.url.replace('127.0.0.1', 'localhost') : path.url)
    const outage = new Outage(service, context, page, path, (value) => {
      isDead = value
    })
    await page.waitForFunction(() => (globalThis as never as Window).received?.length)
    return outage
  }

  /** Resets every connection. New ones work. */
  cut(): void {
    this.#path.cut()
  }

  /** Nothing passes any more, and neither end is told. */
  loseThePath(): void {
    this.#setDead(true)
    this.#path.silence()
  }

  /** New connections work. Those that are there stay dead. */
  bringThePathBack(): void {
    this.#setDead(false)
  }

  /** Resolves once the page has every event up to the next one, with the milliseconds that this took. */
  async untilRight(): Promise<number> {
    const start = Date.now()
    const { epoch, lastEventId } = this.service.bus
    await this.page.waitForFunction(
      (cursor) => (globalThis as never as Window).received?.includes(cursor),
      `${epoch}:${lastEventId + 1}`,
      { timeout: 30_000, polling: 20 },
    )
    return Date.now() - start
  }

  /** The control frames that the page got, and `events` where it got some in order. Whatever is missing or came twice shows. */
  async story(): Promise<string[]> {
    const received = await this.page.evaluate(() => (globalThis as never as Window).received ?? [])
    const story: string[] = []
    let last: { epoch: string; id: number } | undefined
    for (const frame of received) {
      const [epoch = '', digits] = frame.split(':')
      const id = Number(digits)
      if (digits === undefined) story.push(frame)
      else if (epoch !== last?.epoch) story.push(last === undefined ? 'events' : `events from ${id}`)
      else if (id !== last.id + 1) story.push(`${id} behind ${last.id}`)
      if (digits !== undefined) last = { epoch, id }
    }
    return story
  }
}

interface Window {
  /** The cursor of each event, and the type of each control frame. */
  readonly received?: readonly string[]
}
