import { createRequire } from 'node:module'
import nodeFetch from 'node-fetch'
import { describe, expect, it } from 'vitest'
import { connectBus } from '../../../src/client/index.ts'
import { EventBus } from '../../../src/index.ts'
import { createAcpHttpStream } from '../../../src/integrations/acp/index.ts'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { serveSse, toNodeHandler } from '../../../src/server/node/index.ts'
import { scene } from '../../support/acp/bridge.ts'
import { userOf } from '../../support/acp/client.ts'
import { serve } from '../../support/http/server.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'

describe.each<[number, typeof fetch]>([
  [2, createRequire(import.meta.url)('node-fetch-2')],
  [3, nodeFetch as never],
])('with node-fetch %i', (_, fetch) => {
  it.each([false, true])('a stream resumes after a disconnect (polling: %s)', async (longPolling) => {
    const bus = new EventBus()
    const server = await serve((req, res) => serveSse(bus, req, res))
    const proxy = await chaosProxy(server.port)
    const ids: number[] = []
    bus.publish({ type: 'said' })
    for await (const { id } of connectBus(proxy.url, {
      fetch,
      longPolling,
      lastEventId: 0,
      maxRetryMs: 10,
      retryMs: 1,
    })) {
      if (id === undefined) continue
      if (ids.push(id) === 3) break
      proxy.cut()
      bus.publish({ type: 'said' })
    }
    expect(ids).toEqual([1, 2, 3])
    await Promise.all(server.exchanges.map(({ done }) => done))
  })

  it('a resumable response arrives whole after a disconnect', async () => {
    const { readable, writable } = new TextEncoderStream()
    const writer = writable.getWriter()
    void writer.write('first ')
    const server = await serve(toNodeHandler(resumable(() => new Response(readable))), { readsBody: true })
    const proxy = await chaosProxy(server.port)
    const response = await resumingFetch({ fetch })(proxy.url, { method: 'POST' })
    proxy.cut()
    void writer.write('second').then(() => writer.close())
    expect(await response.text()).toBe('first second')
  })

  it('a large response without a length passes through resumingFetch', async () => {
    const server = await serve((_, res) =>
      Object.assign(res, { useChunkedEncodingByDefault: false }).end('x'.repeat(1e6)),
    )
    const response = await resumingFetch({ fetch, assumeResumable: true })(server.url())
    expect(await response.text()).toHaveLength(1e6)
  })

  it('an ACP client opens a session, and returns the cookie of a load balancer', async () => {
    const handle = toNodeHandler(scene().bridge.handleRequest)
    const server = await serve((req, res) => handle(req, res.setHeader('set-cookie', 'node=1')), {
      readsBody: true,
    })
    const user = userOf(createAcpHttpStream(server.url(), { fetch }))
    await user.start()
    await user.close()
    expect(server.exchanges.at(-1)?.req.headers.cookie).toBe('node=1')
  })
})
