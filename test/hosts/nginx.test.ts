/** Streams behind nginx, with the configuration that docs/production/deploying.md prints. */

import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { get } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { finished } from 'node:stream/promises'
import { describe, expect, it, onTestFinished } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { bodyOf, describeWrites, listen } from '../support/http/write-rules.ts'
import { printedWith } from '../support/manual/printed.ts'
import { freePort } from '../support/network/free-port.ts'
import { until } from '../support/until.ts'

const { NGINX = '/usr/sbin/nginx' } = process.env
const CERTIFICATE =
  'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj /CN=localhost'
const TEMPORARY_PATHS = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']

/** Runs until the end of the test. Returns its port. */
async function startNginx(upstreamPort: number): Promise<number> {
  const port = await freePort()
  const cwd = mkdtempSync(join(tmpdir(), 'resumable-bus-nginx-'))
  execFileSync('openssl', CERTIFICATE.split(' '), { cwd, stdio: 'ignore' })
  const server = printedWith('production/deploying.md', 'proxy_pass')
    .replace('listen 443', `listen 127.0.0.1:${port}`)
    .replaceAll('127.0.0.1:3000', `127.0.0.1:${upstreamPort}`)
  const paths = TEMPORARY_PATHS.map((name) => `${name}_temp_path ${name};`).join(' ')
  writeFileSync(
    join(cwd, 'nginx.conf'),
    `daemon off; pid nginx.pid; error_log stderr notice; events {} http { access_log off; ${paths} ${server} }`,
  )

  const child = spawn(NGINX, ['-p', cwd, '-c', 'nginx.conf', '-e', 'stderr'])
  const exited = once(child, 'close')
  onTestFinished(async () => {
    child.kill()
    await exited
    rmSync(cwd, { recursive: true })
  })
  let log = ''
  child.stderr.on('data', (text) => {
    log += text
  })
  await until(() => log.includes('start worker process ') || log.includes('[emerg]'))
  if (log.includes('[emerg]')) throw new Error(log)
  return port
}

const hasNginx = existsSync(NGINX)
if (!hasNginx) console.warn('Skipped "nginx": install it, or set NGINX to its path')

describe.skipIf(!hasNginx)('nginx', () => {
  describeWrites('behind it, with TLS', async (listener, path) => {
    const { host, port } = await listen(createServer(listener))
    return bodyOf(get({ host, port: await startNginx(port), path, rejectUnauthorized: false }))
  })

  it.each(['/', '/events'])(
    'does not complete the response of %s when the server disconnects',
    async (path) => {
      const server = createServer((req, res) => serveSse(new EventBus(), req, res))
      const { host, port } = await listen(server)
      const body = await bodyOf(get({ host, port: await startNginx(port), path, rejectUnauthorized: false }))
      server.closeAllConnections()
      await expect(finished(body.resume())).rejects.toMatchObject({ code: 'ECONNRESET' })
    },
  )
})
