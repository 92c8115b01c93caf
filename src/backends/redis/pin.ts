/* Finds the client behind a Proxy, and tells where and as whom it logs in. */

import { types } from 'node:util'
import { type Login, PinnedClient } from '../log/driver-kit/pinned-client.ts'
import { identityOfSettings } from '../log/driver-kit/settings-identity.ts'
import {
  databaseOf,
  duplicateCluster,
  keyPrefixOf,
  kindOf,
  optionsOf,
  type RedisClient,
  selfOf,
} from './client.ts'

/** By the options of their originals, so that the buses of one client share a copy. */
const copies = /* @__PURE__ */ new WeakMap<object, RedisClient>()

export function pinClient(given: RedisClient): PinnedClient<RedisClient> {
  return new PinnedClient(() => (types.isProxy(given) ? clientBehind(given) : given), loginOf)
}

function clientBehind(proxy: RedisClient): RedisClient {
  const kind = kindOf(proxy)
  const { options } = proxy
  if (!options || !kind?.startsWith('ioredis')) return selfOf(proxy)
  // A client of `ioredis` has no reference to itself. A copy that shares its options sees their changes too.
  if (!copies.has(options)) {
    const unconnected = { lazyConnect: true }
    const copy = kind === 'ioredis' ? proxy.duplicate(unconnected) : duplicateCluster(proxy, unconnected)
    copies.set(options, Object.assign(copy, { options }))
  }
  return copies.get(options) as RedisClient
}

/** A sentinel client of `redis` shows no credentials, and so is never replaced. */
function loginOf(client: RedisClient): Login {
  const options = optionsOf(client)
  const { startupNodes = options.rootNodes ?? options.sentinels ?? [] } = client as {
    startupNodes?: Endpoint[]
  }
  const settings = options.redisOptions ?? options.defaults ?? options
  const { username, password, sentinelPassword, credentialsProvider, tls = settings.socket } = settings
  return {
    address: [
      [settings, ...startupNodes].map(addressOf),
      databaseOf(client),
      keyPrefixOf(client),
      options.sentinels && [options.name, options.role],
      options.Connector,
      tls?.servername,
    ],
    // Another provider may name another user. `redis` also derives one from a password.
    user: identityOfSettings([password ? undefined : credentialsProvider]) + (username || 'default'),
    secret: [password, sentinelPassword, tls?.cert, { ca: tls?.ca }, startupNodes],
  }
}

type Endpoint =
  string | number | { url?: string; socket?: Endpoint; host?: string; port?: number; path?: string }

function addressOf(endpoint: Endpoint = ''): unknown {
  // Without the credentials of a URL.
  if (typeof endpoint !== 'object') return String(endpoint).replace(/\/\/.*@/, '//')
  const { url, socket, host, port, path } = endpoint
  return [addressOf(url), addressOf(socket), host, port, path]
}
