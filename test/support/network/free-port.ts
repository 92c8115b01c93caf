import { createServer } from 'node:net'
import { availableParallelism } from 'node:os'

/** Below the range that the system gives to connections, so that a port is still free at a restart. */
const FIRST = 20_000
const COUNT = 10_000

// A port looks free until its server has started, and while that is down. So each worker cycles through a share of its own.
const SHARES = availableParallelism() + 1
const SHARE_SIZE = Math.floor(COUNT / SHARES)
const share = Number(process.env.VITEST_POOL_ID ?? 0) % SHARES
let next = Math.floor(Math.random() * SHARE_SIZE)

export async function freePort(): Promise<number> {
  for (;;) {
    const port = FIRST + share * SHARE_SIZE + (next++ % SHARE_SIZE)
    const isFree = await new Promise<boolean>((resolve) => {
      const probe = createServer()
      probe.once('error', () => resolve(false))
      probe.listen(port, '127.0.0.1', () => probe.close(() => resolve(true)))
    })
    if (isFree) return port
  }
}
