/** Our own client reconnects however a response ends. These clients rely on HTTP framing to tell a drop from the end. */

import { spawn, spawnSync } from 'node:child_process'
import type { RequestListener, Server } from 'node:http'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { describe, expect, onTestFinished, test } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { serveSse, toNodeHandler } from '../../src/server/node/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { serve } from '../support/http/server.ts'
import { until } from '../support/until.ts'

type Command = [program: string, ...args: string[]]

interface Client {
  name: string
  /** Takes the URL as its last argument, and prints a `data:` line for each event. */
  command: Command
  /** Succeeds if the client is installed. */
  probe?: Command
  /** What it prints after a drop, if it does not reconnect. */
  dropError?: string
}

/** Another Python on the PATH would not see Debian's packages. */
const PYTHON = '/usr/bin/python3'

/** Without chunked encoding, `iter_lines` waits for 512 bytes at a time. */
const REQUESTS_PROGRAM = `
import requests, sys
for line in requests.get(sys.argv[1], stream=True).iter_lines():
    print(line.decode(), flush=True)
`

const library = (name: string): Client => ({
  name,
  command: [process.execPath, join(import.meta.dirname, 'sse-clients.mjs'), name],
})

const CLIENTS: Client[] = [
  library('eventsource'),
  library('@microsoft/fetch-event-source'),
  {
    name: 'curl',
    command: ['curl', '--disable', '--no-buffer', '--silent', '--show-error'],
    probe: ['curl', '--version'],
    // CURLE_PARTIAL_FILE
    dropError: 'curl: (18)',
  },
  {
    name: 'python3-requests',
    command: [PYTHON, '-c', REQUESTS_PROGRAM],
    probe: [PYTHON, '-c', 'import requests'],
    dropError: 'ChunkedEncodingError',
  },
]

/** Heartbeats would push an event through a client's buffer. */
const OPTIONS = { data: 'payload', heartbeatMs: 0, retryMs: 1 } as const

const ROUTES: Record<string, (bus: EventBus) => RequestListener> = {
  serveSse: (bus) => (req, res) => serveSse(bus, req, res, OPTIONS),
  sseResponse: (bus) => toNodeHandler((request) => sseResponse(bus, request, OPTIONS)),
}

const succeeds = ([program, ...args]: Command) => spawnSync(program, args).status === 0

function start([program, ...args]: Command, url: string) {
  // Without the proxy settings of the environment.
  const child = spawn(program, [...args, url], { env: { PATH: process.env.PATH } })
  const client = { received: [] as number[], stderr: '', hasExited: false }
  createInterface(child.stdout).on('line', (line) => {
    const match = /^data: ?(\d+)$/.exec(line)
    if (match) client.received.push(Number(match[1]))
  })
  child.stderr.on('data', (text) => {
    client.stderr += text
  })
  child.once('close', () => {
    client.hasExited = true
  })
  onTestFinished(async () => {
    child.kill('SIGKILL')
    await until(() => client.hasExited)
  })
  return client
}

for (const { name, command, probe, dropError } of CLIENTS) {
  const isMissing = probe && !succeeds(probe)
  if (isMissing) console.warn(`Skipped the tests of ${name}: run \`apt-get install ${name}\``)

  describe.skipIf(isMissing).each(Object.entries(ROUTES))(`${name} on %s`, (_, route) => {
    async function readFirstEvent() {
      const bus = new EventBus()
      const { server, url } = await serve(route(bus))
      const client = start(command, url())
      async function waitFor(condition: () => boolean, what: string) {
        await until(() => condition() || client.hasExited, what)
        expect(client.hasExited, `the client exited before ${what}\n${client.stderr}`).toBe(false)
      }
      const publish = (data: number) => bus.publish({ type: 'count', data })
      const receive = (data: number) => waitFor(() => client.received.includes(data), `event ${data}`)
      await waitFor(() => bus.subscriberCount === 1, 'its request')
      publish(1)
      await receive(1)
      return { bus, client, publish, receive, drop: () => (server as Server).closeAllConnections() }
    }

    test('gets a small event without waiting for more bytes', async () => {
      const { client } = await readFirstEvent()
      expect(client.received).toEqual([1])
    })

    if (dropError) {
      test('reports a dropped connection as an error', async () => {
        const { client, drop } = await readFirstEvent()
        drop()
        await until(() => client.hasExited)
        expect(client.stderr).toContain(dropError)
      })

      test('reports no error at the end of the stream', async () => {
        const { bus, client } = await readFirstEvent()
        bus.end()
        await until(() => client.hasExited)
        expect(client.stderr).toBe('')
      })
    } else {
      test('resumes after a dropped connection, without a gap or a repeat', async () => {
        const { client, publish, receive, drop } = await readFirstEvent()
        drop()
        publish(2)
        await receive(2)
        publish(3)
        await receive(3)
        expect(client.received).toEqual([1, 2, 3])
      })
    }
  })
}
