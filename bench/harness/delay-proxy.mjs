/** Gives a server on loopback the round-trip time of a network. */
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { forkCompanion } from './tools.mjs'

const HOST = '127.0.0.1'

/**
 * Returns the URL to use instead. The proxy ends with this process.
 * @type {(url: string, delayMs: number) => Promise<string>}
 */
export async function startDelayProxy(url, delayMs) {
  const proxy = await startDeferredDelayProxy(url, delayMs)
  await proxy.startDelay()
  return proxy.url
}

/**
 * Adds no delay until `startDelay`, for a setup that takes many round trips.
 * @type {(url: string, delayMs: number) => Promise<{ url: string, startDelay(): Promise<void> }>}
 */
export async function startDeferredDelayProxy(url, delayMs) {
  const address = new URL(url)
  const options = { port: Number(address.port), delayMs }
  const companion = forkCompanion({ file: import.meta.url, main: runProxy, options })
  const [port] = await once(companion, 'message')
  address.port = port
  async function startDelay() {
    companion.send('delay')
    await once(companion, 'message')
  }
  return { url: address.href, startDelay }
}

export async function runProxy({ port, delayMs }) {
  let forward = (send) => send()
  process.once('message', () => {
    // Timers of equal duration fire in order, so the bytes keep theirs.
    forward = (send) => setTimeout(send, delayMs)
    process.send('delaying')
  })
  const proxy = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: HOST, port, noDelay: true })
    client.on('data', (bytes) => forward(() => server.write(bytes)))
    client.on('end', () => forward(() => server.end()))
    client.on('error', () => server.destroy())
    server.on('error', () => client.destroy()).pipe(client)
  })
  await once(proxy.listen(0, HOST), 'listening')
  process.send(proxy.address().port)
}
