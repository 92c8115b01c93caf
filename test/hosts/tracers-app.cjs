/*
 * Uses a bus on each backend under a tracer that exports to memory, and prints the export.
 *
 *   node tracers-app.cjs <stream | static | opentelemetry> <Redis URL> <PostgreSQL URL>
 */
const [tracerName, redisUrl, postgresUrl] = process.argv.slice(2)

function startSentry(traceLifecycle) {
  const Sentry = require('@sentry/node')
  const sent = []
  const send = async (envelope) => {
    sent.push(envelope)
    return {}
  }
  Sentry.init({
    dsn: `http://key@${new URL(redisUrl).host}/1`, // required, but this transport never connects
    transport: () => ({ send, flush: async () => true }),
    tracesSampleRate: 1,
    traceLifecycle,
  })
  return {
    inSpan: (run) => Sentry.startSpan({ name: 'request' }, run),
    exported: () => Sentry.flush().then(() => sent),
  }
}

function startOpenTelemetry() {
  const { trace } = require('@opentelemetry/api')
  const { IORedisInstrumentation } = require('@opentelemetry/instrumentation-ioredis')
  const { PgInstrumentation } = require('@opentelemetry/instrumentation-pg')
  const { RedisInstrumentation } = require('@opentelemetry/instrumentation-redis')
  const { NodeSDK } = require('@opentelemetry/sdk-node')
  const sent = []
  const traceExporter = {
    export(spans, done) {
      sent.push(spans.map(({ name, attributes, events, status }) => ({ name, attributes, events, status })))
      done({ code: 0 })
    },
    async shutdown() {},
  }
  const instrumentations = [new RedisInstrumentation(), new IORedisInstrumentation(), new PgInstrumentation()]
  Object.assign(process.env, { OTEL_LOGS_EXPORTER: 'none', OTEL_METRICS_EXPORTER: 'none' })
  const sdk = new NodeSDK({ autoDetectResources: false, traceExporter, instrumentations })
  sdk.start()
  return {
    inSpan: (run) =>
      trace.getTracer('app').startActiveSpan('request', (span) => run().then(() => span.end())),
    exported: () => sdk.shutdown().then(() => sent),
  }
}

const tracer = tracerName === 'opentelemetry' ? startOpenTelemetry() : startSentry(tracerName)
const { Redis } = require('ioredis')
const { Pool } = require('pg')
const { createClient } = require('redis')
const { createPostgresBus } = require('resumable-bus/postgres')
const { createRedisBus } = require('resumable-bus/redis')
const { createProjection } = require('resumable-bus/state')

const open = {
  redis: (key) => createRedisBus({ key, client: createClient({ url: redisUrl }) }),
  ioredis: (key) => createRedisBus({ key, client: new Redis(redisUrl, { lazyConnect: true }) }),
  pg: (key) => createPostgresBus({ key, pool: new Pool({ connectionString: postgresUrl }) }),
}

async function use(name) {
  const bus = await open[name](crypto.randomUUID())
  await createProjection(bus, {
    initial: '',
    reduce: () => `private-state-${name}`,
    storeAs: 'room',
    load: () => null,
  }).ready
  bus.publishEphemeral({ type: 'typing', data: `private-ephemeral-${name}` })
  await bus.publish(
    { type: 'said', data: `private-event-${name}` },
    { idempotencyKey: `private-key-${name}` },
  )
  await bus.close()
}

async function runOwnScripts() {
  const client = await createClient({ url: redisUrl }).connect()
  await client.eval('return 1', { arguments: ['private-control-redis'] })
  await new Redis(redisUrl).eval('return 1', 0, 'private-control-ioredis')
}

async function main() {
  await tracer.inSpan(runOwnScripts)
  for (const name of Object.keys(open)) await tracer.inSpan(() => use(name))
  process.stdout.write(JSON.stringify(await tracer.exported()), () => process.exit())
}
main()
