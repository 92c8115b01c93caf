/** Preloaded into a server. `openBus` and `pool` are globals, so that one build of an app runs on every backend. */

import { pathToFileURL } from 'node:url'

const url = process.env.BACKEND
const packed = (entry) => import(pathToFileURL(`node_modules/resumable-bus/dist/${entry}.js`))

async function onRedis() {
  const { createRedisBus } = await packed('redis')
  const client = (await import('redis')).createClient({ url })
  return (key) => createRedisBus({ client, key, ringSize: 100_000, ttlMs: 600_000 })
}

async function onPostgres() {
  const { createPostgresBus } = await packed('postgres')
  const { Pool } = await import('pg')
  // Without an idle timeout, a pool that nobody closes keeps the process alive.
  const pool = new Pool({ connectionString: url, idleTimeoutMillis: 0 })
  await pool.query('SELECT 1')
  globalThis.pool = pool
  return (key) => createPostgresBus({ pool, key, ringSize: 100_000, ttlMs: 600_000 })
}

const open = await (url.startsWith('redis') ? onRedis() : onPostgres())

globalThis.openBus = async (key = 'app') => {
  const bus = await open(key)
  const close = bus.close.bind(bus)
  bus.close = async () => {
    console.log('the bus is closing')
    await close()
    console.log('the bus has closed')
  }
  return bus
}

// A dependency may add its listener at any time. After those of the recipe is the worst case.
process.once('SIGURG', async () => {
  const { onExit } = await import('signal-exit')
  onExit(() => {})
  console.log('signal-exit is loaded')
})
