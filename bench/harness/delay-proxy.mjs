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
  const address = new URL(url)
  const options = { port: Number(address.port), delayMs }
  const [port] = await once(forkCompanion({ file: import.meta.url, main: runProxy, options }), 'message')
  address.port = port
  return address.href
}

export async function runProxy({ port, delayMs }) {
  const proxy = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: HOST, port, noDelay: true })
    // Timers of equal duration fire in order, so the bytes keep theirs.
    client.on('data', (bytes) => setTimeout(() => server.write(bytes), delayMs))
    client.on('end', () => setTimeout(() => server.end(), delayMs))
    client.on('error', () => server.destroy())
    server.on('error', () => client.destroy()).pipe(client)
  })
  await once(proxy.listen(0, HOST), 'listening')
  process.send(proxy.address().port)
}
