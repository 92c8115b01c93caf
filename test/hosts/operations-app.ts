/** A server that uses the recipes of docs/production/operations.md, on the backend of `BACKEND_URL`. It is also type-checked as a user's file. */
export const APP = `
  import { once } from 'node:events'
  import { createServer, type Server } from 'node:http'
  import type { AddressInfo } from 'node:net'
  import { context, propagation, trace } from '@opentelemetry/api'
  import { NodeSDK } from '@opentelemetry/sdk-node'
  import pg from 'pg'
  import { createClient } from 'redis'
  import { BusRegistry } from 'resumable-bus'
  import { serveSse } from 'resumable-bus/node'
  import { createPostgresBus, type PostgresBus } from 'resumable-bus/postgres'
  import { createRedisBus } from 'resumable-bus/redis'
  import { handleEvents } from 'resumable-bus/router'
  import { createProjection, type Projection } from 'resumable-bus/state'
  import { exportMetrics } from './metrics.ts'
  import { createStatusServer } from './status.ts'
  import { traced, traceMeta } from './tracing.ts'

  new NodeSDK().start()
  const tracer = trace.getTracer('app')

  type Events = { said: string; left: number }
  const url = process.env.BACKEND_URL as string
  const pool = new pg.Pool({ connectionString: url }).on('error', () => {})
  const client = url.startsWith('redis') ? createClient({ url }) : undefined
  const open = (key: string, timeoutMs: number) =>
    client ? createRedisBus<Events>({ client, key, timeoutMs }) : createPostgresBus<Events>({ pool, key, timeoutMs })

  const rooms = new BusRegistry({ maxBuses: 2, maxTotalBytes: 2 ** 20, create: (name) => open(name, 20_000) })
  const projections = new WeakMap<Awaited<ReturnType<typeof open>>, Projection<number>>()
  exportMetrics(rooms)
  // This connects, so the short timeout of the probe is not spent on that.
  const first = await open('health', 20_000)
  const probe = await open('health', 1000)
  await first.close()

  /** Runs in a new trace that has baggage, and returns the IDs of its span. */
  function inRequest(run: () => unknown) {
    const baggage = propagation.createBaggage({ user: { value: 'secret' } })
    return tracer.startActiveSpan('request', {}, propagation.setBaggage(context.active(), baggage), async (span) => {
      await run()
      span.end()
      return span.spanContext()
    })
  }

  const actions: Record<string, (name: string, data: string) => Promise<unknown>> = {
    async publish(name, data) {
      const bus = await rooms.get(name)
      return inRequest(() => bus.publish({ type: 'said', data, _meta: traceMeta() }))
    },
    async publishIn(name, data) {
      const bus = (await rooms.get(name)) as PostgresBus<Events>
      const connection = await pool.connect()
      await connection.query('begin')
      const ids = await inRequest(() => bus.publishIn(connection, { type: 'said', data, _meta: traceMeta() }))
      await connection.query('commit')
      connection.release()
      return ids
    },
    async publishUntraced(name, data) {
      const bus = await rooms.get(name)
      for (const _meta of [undefined, traceMeta(), { traceparent: 7 }]) await bus.publish({ type: 'said', data, _meta })
    },
    async handle(name) {
      const bus = await rooms.get(name)
      const onError = (error: unknown) => console.log('onError', String(error))
      return inRequest(() =>
        handleEvents(bus, { type: 'said', onError }, traced(async ({ data }) => {
          await new Promise(setImmediate)
          tracer.startSpan('work on ' + data.toUpperCase()).end()
          if (data === 'bad') throw new Error('cannot handle it')
        })),
      )
    },
    async project(name, data) {
      const bus = await rooms.get(name)
      await bus.publish({ type: 'said', data })
      if (data === 'late') await bus.trim()
      const projection = createProjection(bus, { initial: 0, reduce: (count) => count + 1, storeAs: 'count', load: () => null })
      projections.set(bus, projection)
      await projection.ready
    },
    open: async (name) => void (await rooms.get(name)),
    delete: async (name) => rooms.delete(name),
  }

  const app = createServer(async (req, res) => {
    const [, action = '', name = '', data = ''] = (req.url as string).split('/')
    if (action === 'events') return void serveSse(await rooms.get(name), req, res)
    const result = await actions[action]?.(name, data).catch((error) => ({ code: error.code }))
    res.end(JSON.stringify(result ?? null))
  })

  async function listen(server: Server) {
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return 'http://127.0.0.1:' + (server.address() as AddressInfo).port
  }
  process.on('disconnect', () => process.exit())
  process.send?.({ app: await listen(app), status: await listen(createStatusServer(rooms, probe, projections)) })
`
