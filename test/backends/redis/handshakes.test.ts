/** Redis responds with an alert to a client that ends its side during the TLS handshake. After a refused certificate, that is a second error. */

import { getEventListeners, once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import tls from 'node:tls'
import { Cluster, Redis } from 'ioredis'
import { createClient, createCluster, createSentinel } from 'redis'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createRedisBus, type RedisClient } from '../../../src/backends/redis/index.ts'
import { certificateFor } from '../../support/network/certificate.ts'
import { freePort } from '../../support/network/free-port.ts'
import { describeOnRedis, RedisServer } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

const host = '127.0.0.1'

/** A Redis so slow that a client gets its certificate only after ending its side, together with the alert. */
async function slowRedis() {
  const port = await (await RedisServer.start()).useCertificate(certificateFor('DNS:unknown.test'))
  const counts = { ended: 0 }
  const relay = createServer({ allowHalfOpen: true }, (near) => {
    const far = connect(port, host)
    const replies: Buffer[] = []
    near.on('error', () => {}).once('data', (hello) => far.write(hello))
    // The alert is fetched in advance, since a client destroys its socket right after ending it.
    far.on('error', () => {}).on('data', (bytes: Buffer) => replies.push(bytes))
    far.once('data', () => far.end())
    near.on('end', () => near.end(Buffer.concat(replies))).on('close', () => counts.ended++)
    onTestFinished(() => void near.destroy())
  })
  await once(relay.listen(0, host), 'listening')
  onTestFinished(() => void relay.close())
  return { port: (relay.address() as AddressInfo).port, counts }
}

const lazyConnect = true
const name = 'primary'

const CLIENTS: Record<string, (port: number) => RedisClient> = {
  ioredis: (port) => new Redis(`rediss://${host}:${port}`, { lazyConnect }),
  'a Cluster of ioredis': (port) =>
    new Cluster([{ host, port }], { lazyConnect, slotsRefreshTimeout: 300, redisOptions: { tls: {} } }),
  'sentinels of ioredis': (port) =>
    new Redis({
      lazyConnect,
      name,
      sentinels: [{ host, port }],
      sentinelTLS: {},
      sentinelCommandTimeout: 300,
    }),
  redis: (port) => createClient({ socket: { host, port, tls: true, connectTimeout: 300 } }),
  'a cluster of redis': (port) =>
    createCluster({
      rootNodes: [{ socket: { host, port } }],
      defaults: { socket: { tls: true, connectTimeout: 300 } },
    }),
  'sentinels of redis': (port) =>
    createSentinel({
      name,
      sentinelRootNodes: [{ host, port }],
      sentinelClientOptions: { socket: { tls: true, connectTimeout: 300 } },
    }),
}

describeOnRedis('a refused certificate on a connection that is ended during its handshake', () => {
  it.each(Object.entries(CLIENTS))('causes no uncaught exception with %s', async (_, clientAt) => {
    const uncaught: unknown[] = []
    const record = (error: unknown) => uncaught.push(error)
    process.on('uncaughtException', record)
    onTestFinished(() => void process.off('uncaughtException', record))
    const { port, counts } = await slowRedis()
    const opening = createRedisBus({
      client: clientAt(port),
      key: 'room',
      timeoutMs: 1000,
      onDiagnostic() {},
    })
    await expect(opening).rejects.toMatchObject({ code: 'backend_unavailable' })
    await until(() => counts.ended > 0)
    expect(uncaught).toEqual([])
  })

  // The bus destroys these sockets right after ending them, which leaves the real alert too little time for a reliable test.
  it('causes none on the connections that the bus itself ends', async () => {
    const client = CLIENTS.ioredis?.((await slowRedis()).port) as Redis
    const duplicate = vi.spyOn(client, 'duplicate')
    await expect(createRedisBus({ client, key: 'room', timeoutMs: 100 })).rejects.toThrow()
    expect(duplicate).toHaveBeenCalled()
    for (const { value: copy } of duplicate.mock.results) {
      for (const message of ['certificate has expired', 'tlsv1 alert decode error'])
        expect(() => copy.stream.emit('error', new Error(message))).not.toThrow()
    }
  })
})

it('keeps a TLS profile of ioredis that is given by name, and holds on to no socket', async () => {
  const connect = vi.spyOn(tls, 'connect')
  onTestFinished(() => connect.mockRestore())
  const sentinels = [{ host, port: await freePort() }]
  const client = new Redis({ lazyConnect, name, sentinels, sentinelTLS: 'RedisCloudFixed' as never })
  await expect(createRedisBus({ client, key: 'room', timeoutMs: 300 })).rejects.toThrow()
  const options = connect.mock.calls[0]?.[0] as unknown as { signal: AbortSignal }
  expect(options).toHaveProperty('ca', expect.stringContaining('BEGIN CERTIFICATE'))
  expect(getEventListeners(options.signal, 'abort')).toEqual([])
})
