// Manual: docs/guides/testing.md
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { promisify } from 'node:util'
import * as fc from 'fast-check'
import { toNodeHandler } from 'resumable-bus/node'
import { checkConsumer } from 'resumable-bus/testing'

await checkConsumer(
  {
    events: fc.array(fc.record({ type: fc.constant('text'), data: fc.string({ unit: 'grapheme' }) })),
    async consume(fetch) {
      const server = createServer(toNodeHandler((request) => fetch(request))).listen(0, '127.0.0.1')
      await once(server, 'listening')
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/events`
      const reader = promisify(execFile)('python3', ['reader.py', url], { timeout: 20_000 })
      return (await reader.finally(() => server.close())).stdout
    },
    expected: (events) => events.map(({ data }) => `${data}\n`).join(''),
    strict: true,
  },
  { timeout: 30_000 }, // for each scenario, which starts a process
)
