import { createServer } from 'node:net'

/** A port that was handed out looks free until its server has started, and while that is down. */
const handedOut = new Set<number>()

/** Out of the range that the system gives to connections, so that it is still free at a restart. */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = 20_000 + Math.floor(Math.random() * 10_000)
    const isFree = await new Promise<boolean>((resolve) => {
      const probe = createServer()
      probe.once('error', () => resolve(false))
      probe.listen(port, '127.0.0.1', () => probe.close(() => resolve(true)))
    })
    if (!isFree || handedOut.has(port)) continue
    handedOut.add(port)
    return port
  }
}
