/** The recipes of docs/production/operations.md as printed, in processes of their own, with the OpenTelemetry SDK and real servers. */

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { symlink, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import type { BusStats } from '../../src/index.ts'
import { compile, textOf } from '../package/support/compile.ts'
import { link, usePackedProject } from '../package/support/project.ts'
import { publishTogether } from '../support/log/shared-bus.ts'
import { printedWith } from '../support/manual/printed.ts'
import { freePort } from '../support/network/free-port.ts'
import { node, sql } from '../support/postgres/bus.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { until, untilAsync } from '../support/until.ts'
import { APP } from './operations-app.ts'
import { describeHost, filesIn } from './support.ts'

/** As in OTLP's JSON encoding. */
interface Span {
  readonly name: string
  readonly traceId: string
  readonly spanId: string
  readonly parentSpanId?: string
  readonly kind: number
  readonly status: { readonly code: number; readonly message?: string }
}
const CONSUMER = 5
const ERROR = 2

/** Receives spans as a collector does. `env` makes the SDK send them there. */
async function startCollector() {
  const spans: Span[] = []
  const server = createServer(async (req, res) => {
    const body = await json(req).catch(() => ({ resourceSpans: [] }))
    const { resourceSpans } = body as { resourceSpans: { scopeSpans: { spans: Span[] }[] }[] }
    spans.push(...resourceSpans.flatMap(({ scopeSpans }) => scopeSpans.flatMap((scope) => scope.spans)))
    res.end('{}')
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  return {
    env: {
      OTEL_TRACES_EXPORTER: 'otlp',
      OTEL_EXPORTER_OTLP_PROTOCOL: 'http/json',
      OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
      OTEL_BSP_SCHEDULE_DELAY: '10',
    },
    async named(name: string, count: number): Promise<Span[]> {
      const found = () => spans.filter((span) => span.name === name)
      await until(() => found().length >= count, `${count} spans "${name}"`)
      return found()
    },
  }
}

/** Runs the printed `curl` command against a stream, and returns what it has printed so far. */
function curl(url: string, lastEventId: number): () => string {
  const command = printedWith('production/operations.md', 'curl -')
    .replace('41', `${lastEventId}`)
    .replace(/http:\S+/, url)
  const child = spawn('sh', ['-c', `exec ${command}`], {
    env: { PATH: process.env.PATH },
    stdio: ['ignore', 'pipe', 'ignore'],
  })
  onTestFinished(() => void child.kill())
  let output = ''
  child.stdout.on('data', (text) => {
    output += text
  })
  return () => output
}

describeHost('the operations page', () => {
  const project = usePackedProject()
  const inProject = (path: string) => join(project().directory, path)

  beforeAll(async () => {
    await link(project(), 'pg', 'redis', '@types/pg', '@types/node', 'undici-types')
    const sdk = 'node_modules/@opentelemetry'
    await symlink(join(import.meta.dirname, sdk), inProject(sdk))
    const files = { ...(await filesIn('docs/production/operations.md')), 'app.ts': APP }
    for (const [path, text] of Object.entries(files)) await writeFile(inProject(path), text)
  })

  async function startApp(backendUrl: string, env: Record<string, string> = {}) {
    const child = spawn(process.execPath, ['app.ts'], {
      cwd: project().directory,
      env: {
        BACKEND_URL: backendUrl,
        OTEL_NODE_RESOURCE_DETECTORS: 'none',
        OTEL_LOGS_EXPORTER: 'none',
        OTEL_METRICS_EXPORTER: 'none',
        OTEL_TRACES_EXPORTER: 'none',
        ...env,
      },
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    })
    let output = ''
    for (const stream of [child.stdout, child.stderr])
      stream?.on('data', (text) => {
        output += text
      })
    const exited = once(child, 'close')
    onTestFinished(async () => {
      child.kill('SIGKILL')
      await exited
    })
    const { app, status } = await new Promise<{ app: string; status: string }>((resolve, reject) => {
      child.once('message', resolve)
      void exited.then(() => reject(new Error(`the app exited:\n${output}`)))
    })
    return {
      url: app,
      output: () => output,
      call: async (path: string) => (await fetch(`${app}/${path}`)).json(),
      check: async (path: string) => (await fetch(status + path)).status,
      buses: async (): Promise<(BusStats & { name: string })[]> => (await fetch(`${status}/buses`)).json(),
    }
  }

  function itReportsOutages(startServer: () => Promise<RedisServer | PostgresServer>): void {
    it('is unready but alive during an outage, while its stream stays open', async () => {
      const server = await startServer()
      const [busy, idle] = await Promise.all([startApp(server.url), startApp(server.url)])
      const stream = curl(`${busy.url}/events/room`, 0)
      await until(() => stream().includes('replay_complete'))
      const isAvailable = async () => (await busy.buses())[0]?.backendAvailable === true
      const checks = () => Promise.all([busy, idle].flatMap(({ check }) => [check('/ready'), check('/live')]))
      expect([await checks(), await isAvailable()]).toEqual([[200, 200, 200, 200], true])

      await server.stop()
      await untilAsync(async () => !(await isAvailable()), 'the bus to notice the outage')
      expect(await checks()).toEqual([503, 200, 503, 200])
      await until(() => busy.output().includes('the backend is unavailable'))

      await server.up()
      await untilAsync(async () => (await checks()).every((status) => status === 200), 'readiness')
      await untilAsync(isAvailable, 'the bus to recover')
      await idle.call('publish/room/afterwards')
      await until(() => stream().includes('afterwards'))
      expect(await busy.buses()).toMatchObject([
        { name: 'room', lastEventId: 1, published: 0, received: 1, subscribers: [{ queued: 0 }] },
      ])
    })
  }

  function itCarriesTraces(startServer: () => Promise<{ url: string }>, ...methods: string[]): void {
    it(`continues the trace of ${methods.join(' and ')} in another process`, async () => {
      const [{ url }, collector] = await Promise.all([startServer(), startCollector()])
      const [publisher, worker] = await Promise.all([
        startApp(url, collector.env),
        startApp(url, collector.env),
      ])
      const registration: Span = await worker.call('handle/room')
      const stream = curl(`${worker.url}/events/room`, 0)

      const requests: Span[] = []
      for (const method of methods) requests.push(await publisher.call(`${method}/room/good`))
      requests.push(await publisher.call('publish/room/bad'))
      await publisher.call('publishUntraced/room/untraced')
      const handled = await collector.named('process said', requests.length + 3)
      const [withParent, untraced] = [handled.slice(0, -3), handled.slice(-3)]

      expect(withParent).toMatchObject(
        requests.map(({ traceId, spanId }) => ({ traceId, parentSpanId: spanId, kind: CONSUMER })),
      )
      expect(await collector.named('work on GOOD', methods.length)).toMatchObject(
        withParent.slice(0, -1).map(({ traceId, spanId }) => ({ traceId, parentSpanId: spanId })),
      )
      expect(handled.filter(({ status }) => status.code === ERROR)).toEqual([withParent.at(-1)])
      await until(() => worker.output().includes('onError Error: cannot handle it'))
      // Each starts a trace of its own.
      expect(untraced.map(({ parentSpanId }) => parentSpanId)).toEqual([undefined, undefined, undefined])
      expect(new Set([registration, ...handled].map(({ traceId }) => traceId)).size).toBe(handled.length + 1)

      await until(() => stream().includes('untraced'))
      for (const { traceId, spanId } of requests)
        expect(stream()).toContain(`"_meta":{"traceparent":"00-${traceId}-${spanId}-01"}`)
      expect(stream()).not.toContain('secret')
    })
  }

  it('has recipes that accept a typed registry, and keep the types of events', () => {
    const faults = compile({
      directory: project().directory,
      files: [inProject('app.ts')],
      resolution: 'bundler',
      nodeTypes: true,
      options: { allowImportingTsExtensions: true, skipLibCheck: true },
    })
    expect(faults.map(textOf)).toEqual([])
  })

  describeOnRedis('on Redis', () => {
    itReportsOutages(() => RedisServer.start())
    itCarriesTraces(() => RedisServer.start(), 'publish')

    it('reports a projection that has failed, and stays ready', async () => {
      const app = await startApp((await RedisServer.start()).url)
      await app.call('project/kitchen/early')
      expect(await app.check('/projections')).toBe(200)
      expect(await app.call('project/hall/late')).toEqual({ code: 'snapshot_too_old' })
      expect([await app.check('/projections'), await app.check('/ready')]).toEqual([503, 200])
    })

    it('is unready while the server accepts connections but does not reply', async () => {
      const server = await RedisServer.start()
      const app = await startApp(server.url)
      server.pause()
      expect(await app.check('/ready')).toBe(503)
      server.goOn()
      await untilAsync(async () => (await app.check('/ready')) === 200, 'readiness')
    })

    it('exports one series per statistic, whose counters outlast their buses', async () => {
      const [server, port] = await Promise.all([RedisServer.start(), freePort()])
      const [app, other] = await Promise.all([
        startApp(server.url, {
          OTEL_METRICS_EXPORTER: 'prometheus',
          OTEL_EXPORTER_PROMETHEUS_HOST: '127.0.0.1',
          OTEL_EXPORTER_PROMETHEUS_PORT: `${port}`,
        }),
        startApp(server.url),
      ])
      const scrape = async () => {
        const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()
        const series = text.matchAll(/^bus_(\w+)(?:\{otel_scope_name="resumable-bus"\})? (\S+)$/gm)
        return Object.fromEntries(Array.from(series, ([, name, value]) => [name, Number(value)]))
      }

      await app.call('handle/a')
      for (const room of ['a', 'b', 'b']) await app.call(`publish/${room}/hello`)
      expect(await app.call('open/c')).toEqual({ code: 'bus_limit_exceeded' })
      await other.call('publish/a/hello')
      await untilAsync(async () => (await scrape()).received_total === 1, 'the event of the other process')
      const counters = {
        published_total: 3,
        received_total: 1,
        rejected_total: 0,
        refused_total: 1,
        evicted_total: 0,
        warned_total: 0,
        resyncs_total: 0,
      }
      const { totalBytes, ...others } = await scrape()
      expect(others).toEqual({ ...counters, buses: 2, subscribers: 1, backendAvailable: 1 })
      expect(totalBytes).toBeGreaterThan(0)

      await app.call('delete/b')
      await server.stop()
      await untilAsync(async () => (await scrape()).backendAvailable === 0, 'the outage')
      expect(await scrape()).toMatchObject({ ...counters, buses: 1 })
    })
  })

  describeOnPostgres('on PostgreSQL', () => {
    itReportsOutages(() => PostgresServer.start())
    itCarriesTraces(() => PostgresServer.start(), 'publish', 'publishIn')

    it('prints the newest events of a log, and changes no log', async () => {
      const { url } = await PostgresServer.start()
      const { bus } = await node(url, { key: 'room:42', ringSize: 20_000 })
      const events = await publishTogether(bus, 8)
      await bus.close()
      const logs = () => sql(url, 'select * from resumable_bus.logs')
      const before = await logs()
      const inspect = async (key: string) => {
        const options = { cwd: project().directory, env: { DATABASE_URL: url }, timeout: 30_000 }
        return JSON.parse((await promisify(execFile)(process.execPath, ['inspect.mjs', key], options)).stdout)
      }
      expect(await inspect('room:42')).toMatchObject({ events: events.slice(-5), lastEventId: 8 })
      expect(await inspect('room:typo')).toMatchObject({ events: [], lastEventId: 0 })
      expect(await logs()).toEqual(before)
    })
  })
})
