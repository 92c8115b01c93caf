import { spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { freePort } from './tools.mjs'

/**
 * Starts a private Redis, unless `REDIS_URL` names a server.
 * @returns {Promise<{ url: string, stop(): void }>}
 */
export async function startRedis() {
  return process.env.REDIS_URL ? { url: process.env.REDIS_URL, stop() {} } : startPrivateRedis()
}

/**
 * Starts a Redis for one contender, and returns its URL. It ends with this process.
 * @returns {Promise<string>}
 */
export async function startOwnRedis() {
  const { url, stop } = await startPrivateRedis()
  // The harness sends SIGTERM to a contender that has timed out.
  process.on('exit', stop).on('SIGTERM', () => process.exit(1))
  return url
}

/**
 * Starts a Redis on loopback without persistence.
 * @returns {Promise<{ url: string, stop(): void }>}
 */
export async function startPrivateRedis() {
  const port = await freePort()
  const child = spawn(
    process.env.REDIS_SERVER ?? 'redis-server',
    ['--port', `${port}`, '--bind', '127.0.0.1', '--save', ''],
    {
      // Redis would load a dump.rdb from the caller's directory.
      cwd: fileURLToPath(new URL('.', import.meta.url)),
      stdio: ['ignore', 'pipe', 'inherit'],
    },
  )
  await new Promise((resolve, reject) => {
    let output = ''
    child.stdout.on('data', (text) => {
      output += text
      if (output.includes('Ready to accept connections')) resolve()
    })
    child.on('error', (cause) =>
      reject(new Error('Install redis-server, or set REDIS_SERVER or REDIS_URL', { cause })),
    )
    child.on('exit', () => reject(new Error(`redis-server exited:\n${output}`)))
  })
  return { url: `redis://127.0.0.1:${port}`, stop: () => child.kill() }
}
