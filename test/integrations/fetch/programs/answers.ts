/** One process of a server behind `resumable`, whose runs are on Redis or PostgreSQL. It says each call of its handler. */

import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import pg from 'pg'
import { createClient } from 'redis'
import { createPostgresBus } from '../../../../src/backends/postgres/index.ts'
import { createRedisBus } from '../../../../src/backends/redis/index.ts'
import { resumable } from '../../../../src/integrations/fetch/index.ts'
import { toNodeHandler } from '../../../../src/server/node/index.ts'

const [, , url = ''] = process.argv
const backend = url.startsWith('redis:')
  ? { client: createClient({ url }) }
  : { pool: new pg.Pool({ connectionString: url }) }

function open(key: string) {
  const options = { key, ttlMs: 60_000 }
  return backend.client
    ? createRedisBus({ client: backend.client, ...options })
    : createPostgresBus({ pool: backend.pool, ...options })
}

const answer = resumable(
  async (request) => {
    const { words, everyMs } = (await request.json()) as { words: number; everyMs: number }
    process.send?.({ called: request.headers.get('idempotency-key') })
    request.signal.addEventListener('abort', () => process.send?.({ stopped: true }))
    let word = 0
    const body = new ReadableStream<Uint8Array>({
      async pull(controller) {
        if (word === words) return controller.close()
        await new Promise((resolve) => setTimeout(resolve, everyMs))
        controller.enqueue(new TextEncoder().encode(`${word++} `))
      },
    })
    return new Response(body, { status: 201, headers: { 'x-process': `${process.pid}` } })
  },
  { open, ownerOf: () => 'ann', nameOf: () => 'chat' },
)

const server = createServer(
  toNodeHandler((request) => (request.method === 'GET' ? answer.replay(request, 'chat') : answer(request))),
)
server.listen(0, '127.0.0.1', () => process.send?.({ port: (server.address() as AddressInfo).port }))
