/** On every client that sends a body, the time for each attempt against a server that does not respond. */

import { describe, expect, onTestFinished, test } from 'vitest'
import { connectBus, connectChannels, connectSse, type SseOptions } from '../../../src/client/index.ts'
import { createAcpHttpStream } from '../../../src/integrations/acp/index.ts'
import { userOf } from '../../support/acp/client.ts'
import { range } from '../../support/bus/frames.ts'
import { pass } from '../../support/clock.ts'
import { Recording } from '../../support/http/channels.ts'
import { ENDPOINT, Script, useClockWithoutJitter } from '../scripted.ts'

useClockWithoutJitter()

type Start = (
  server: Script,
  bytes: number,
  options: Pick<SseOptions, 'connectTimeoutMs' | 'maxRetries'>,
) => unknown

function read(stream: ConstructorParameters<typeof Recording>[0] & { close(): void }): void {
  new Recording(stream)
  onTestFinished(() => stream.close())
}

const CLIENTS: Record<string, Start> = {
  connectSse: ({ fetch }, bytes, options) =>
    read(connectSse(ENDPOINT, { fetch, body: 'x'.repeat(bytes), ...options }) as never),
  connectBus: ({ fetch }, bytes, options) =>
    read(connectBus(ENDPOINT, { fetch, body: 'x'.repeat(bytes), longPolling: false, ...options })),
  connectChannels({ fetch }, bytes, options) {
    const events = connectChannels(ENDPOINT, { fetch, longPolling: false, ...options })
    onTestFinished(events.close)
    for (const n of range(1, bytes / 200)) read(connectBus(events.channel(`${n}`.padEnd(195, 'x'))))
  },
  async createAcpHttpStream(server, bytes, options) {
    const fetch: SseOptions['fetch'] = async (url, init) => {
      if (init.method === 'GET') return new Response(new ReadableStream(), SSE)
      if (init.method === 'DELETE') return new Response(null, { status: 202 })
      if (!`${init.body}`.includes('initialize')) return server.fetch(url, init)
      return Response.json({ jsonrpc: '2.0', id: 0, result: {} }, { headers: { 'acp-connection-id': 'c' } })
    }
    const user = userOf(createAcpHttpStream(ENDPOINT, { fetch, ...options }))
    await user.send({ id: 0, method: 'initialize', params: { protocolVersion: 1 } })
    user.send({ method: '_photo', params: { data: 'x'.repeat(bytes) } }).catch(() => {})
  },
}

const SSE = { headers: { 'content-type': 'text/event-stream' } }

/** In seconds. */
async function timeoutsOf(server: Script, count: number): Promise<number[]> {
  const seconds = []
  await pass(0)
  for (const n of range(1, count)) {
    if (n > 1 || server.requests.length === 0) await server.untilNext()
    seconds.push(Math.round((await server.untilAborted()) / 1000))
  }
  return seconds
}

describe.each(Object.entries(CLIENTS))('an upload of %s', (_, start) => {
  test.each([
    ['gets twice the time after each timeout, up to a second per 8 kB', {}, [2, 4, 8, 12, 12]],
    ['keeps its timeout with maxRetries', { maxRetries: 5 }, [2, 2, 2]],
  ])('%s', async (_, options, expected) => {
    const server = new Script()
    await start(server, 80_000, { connectTimeoutMs: 2000, ...options })
    expect(await timeoutsOf(server, expected.length)).toEqual(expected)
  })

  test('gets no more time after another failure', async () => {
    const server = new Script()
    await start(server, 80_000, { connectTimeoutMs: 2000 })
    await pass(100)
    await server.refuse(503)
    await server.untilNext()
    expect(await server.untilAborted()).toBe(2000)
  })
})

describe('the body of a stream', () => {
  function post(body: SseOptions['body'], connectTimeoutMs: number): Script {
    const server = new Script()
    read(connectSse(ENDPOINT, { fetch: server.fetch, body, connectTimeoutMs }) as never)
    return server
  }
  const form = new FormData()
  form.set('photo', new Blob([new Uint8Array(16_000)]))

  test.each([
    ['text beyond ASCII', 'é'.repeat(8000), 12],
    ['bytes', new Uint8Array(16_000), 12],
    ['a Blob', new Blob([new Uint8Array(16_000)]), 12],
    ['URLSearchParams', new URLSearchParams({ a: 'x'.repeat(16_000) }), 12],
    ['FormData', form, 12],
    ['nothing', undefined, 10],
  ])('is measured in bytes: %s', async (_, body, seconds) => {
    expect(await timeoutsOf(post(body, 10_000), 3)).toEqual([10, seconds, seconds])
  })

  test('gets at most five extra minutes', async () => {
    expect(await timeoutsOf(post(new Uint8Array(8e6), 200_000), 4)).toEqual([200, 400, 500, 500])
  })

  test('has its first timeout again once a connection has opened', async () => {
    const server = post('x'.repeat(80_000), 2000)
    await timeoutsOf(server, 2)
    await server.untilNext()
    await server.finish('data: hello\n\n')
    await server.untilNext()
    expect(await server.untilAborted()).toBe(2000)
  })
})
