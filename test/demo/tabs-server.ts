/** One process behind the load balancer of the tabs test: rooms on Redis, each with a projection. */

import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { createClient } from 'redis'
import { createRedisBus } from '../../src/backends/redis/index.ts'
import { createProjection, type Projection } from '../../src/extensions/state/index.ts'
import { BusRegistry } from '../../src/index.ts'
import { serveChannels } from '../../src/server/node/index.ts'
import { digest } from './tabs-state.ts'

const client = createClient({ url: `${process.argv[2]}` })
const projections = new Map<string, Projection<number>>()
const rooms = new BusRegistry({
  async create(key) {
    const bus = await createRedisBus({ client, key })
    projections.set(key, createProjection(bus, { ...digest, load: () => null }))
    return bus
  },
})

const server = createServer((req, res) => {
  void serveChannels(
    async (name) => ({ bus: await rooms.get(name), snapshot: projections.get(name) }),
    req,
    res,
  )
}).listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port))
