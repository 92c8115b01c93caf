/** Every client on every runtime, behind nginx with TLS and HTTP/2. */

import { spawn } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { build } from 'esbuild'
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { openPage } from '../hosts/client-page.ts'
import { copyPrograms, usePackedProject } from '../package/support/project.ts'
import { range } from '../support/bus/frames.ts'
import { certificateFor } from '../support/network/certificate.ts'
import { type ChaosProxy, chaosProxy } from '../support/network/chaos-proxy.ts'
import { hasNginx, runNginx } from '../support/network/nginx.ts'
import { startGatewayServer } from './gateway-server.ts'
import { DENO_RUN, runtime, SKIPPED } from './installed.ts'

const CLIENTS = [
  ...['connectBus', 'polling', 'connectSse', 'watchBus', 'createStore', 'channels'],
  ...['resumingFetch', 'acpOverHttp', 'acpOverWebSocket'],
]

/** With the protocol of the package's clients, and that of the app's own `fetch`. */
const RUNTIMES = [
  { name: 'node', clients: 'HTTP/1.1', own: 'HTTP/2.0' },
  { name: 'bun', clients: 'HTTP/1.1', own: 'HTTP/1.1' },
  { name: 'deno', clients: 'HTTP/1.1', own: 'HTTP/2.0' },
  { name: 'chromium', clients: 'HTTP/2.0', own: 'HTTP/2.0' },
]

const FAULTS = [
  { fault: 'a reset', copies: 1, strike: (network: ChaosProxy) => network.cut() },
  { fault: 'a silent connection', copies: 1, strike: (network: ChaosProxy) => network.silence() },
  // nginx retires a connection at that request. With fewer, streams would hold all six of Chromium's connections.
  { fault: 'a GOAWAY', copies: 2, directives: 'keepalive_requests 12;' },
]

const project = usePackedProject()
const pem = certificateFor('DNS:localhost')
const caFile = () => join(project().directory, 'ca.pem')

beforeAll(async () => {
  await copyPrograms(project(), 'test/runtimes')
  await writeFile(caFile(), pem)
})

function startNginx(upstreamPort: number, directives = ''): Promise<number> {
  return runNginx(
    (port) => `
      map $http_upgrade $connection_upgrade { default upgrade; '' close; }
      server {
        listen 127.0.0.1:${port} ssl http2;
        ssl_certificate cert.pem;
        ssl_certificate_key key.pem;
        ${directives}
        location / {
          proxy_pass http://127.0.0.1:${upstreamPort};
          proxy_http_version 1.1;
          proxy_set_header Host $http_host;
          proxy_set_header Upgrade $http_upgrade;
          proxy_set_header Connection $connection_upgrade;
          proxy_set_header X-Protocol $server_protocol;
        }
      }`,
    pem,
  )
}

/** Runs the scenario until the end of the test. */
async function startClients(name: string, origin: string, copies: number, onLine: (line: string) => void) {
  if (name === 'chromium') {
    const page = await openPage(origin)
    page.on('console', (message) => message.type() === 'log' && onLine(message.text()))
    const entryPoints = [join(project().directory, 'gateway-scenario.mjs')]
    const { outputFiles } = await build({ entryPoints, bundle: true, globalName: 'scenario', write: false })
    await page.evaluate(`${outputFiles[0]?.text}; void scenario.gatewayScenario(location.origin, ${copies})`)
    return
  }
  const args = [...(name === 'deno' ? DENO_RUN : []), 'gateway.mjs', origin, `${copies}`]
  const child = spawn(runtime(name), args, {
    cwd: project().directory,
    env: { HOME: project().directory, NO_COLOR: '1', NODE_EXTRA_CA_CERTS: caFile(), DENO_CERT: caFile() },
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  onTestFinished(() => void child.kill('SIGKILL'))
  createInterface(child.stdout).on('line', onLine)
}

describe.skipIf(SKIPPED !== undefined || !hasNginx).each(RUNTIMES)(
  'under $name',
  ({ name, clients, own }) => {
    test.for(FAULTS)(
      'every client gets each number once, across $fault',
      { timeout: 120_000 },
      async ({ copies, strike, directives }) => {
        const server = await startGatewayServer()
        const network = await chaosProxy(await startNginx(server.port, directives))
        const printed: Record<string, string[]> = {}
        const readers = CLIENTS.flatMap((client) => range(1, copies).map((copy) => `${client}/${copy}`))
        const allHave = (...numbers: string[]) =>
          expect
            .poll(() => printed, { timeout: 50_000 })
            .toEqual(Object.fromEntries(readers.map((one) => [one, numbers])))

        server.publish(1)
        await startClients(name, `https://localhost:${network.port}`, copies, (line) => {
          const [reader = '', ...words] = line.split(' ')
          printed[reader] = [...(printed[reader] ?? []), words.join(' ')]
        })
        await allHave('1')
        await expect.poll(() => [...server.protocols.own]).toEqual([own])
        strike?.(network)
        server.publish(2)
        await allHave('1', '2')
        server.publish(3)
        await allHave('1', '2', '3')
        expect([...server.protocols.clients]).toEqual([clients])
      },
    )
  },
)
