import { once } from 'node:events'
import { createServer } from 'node:http'

/** Has the routes of `startNchan`. `create` returns a function that publishes, and one that takes a subscriber's request. */
export function nodeServer(create) {
  return async ({ clients }) => {
    const server = createServer({ keepAliveTimeout: 0 }, (req, res) => {
      if (req.url === '/unrelated') return res.writeHead(204).end()
      if (req.method === 'GET') return room.subscribe(req, res)
      const chunks = []
      req.on('data', (chunk) => chunks.push(chunk))
      req.on('end', async () => {
        await room.publish(JSON.parse(Buffer.concat(chunks)), req.url)
        res.end()
      })
    })
    const room = await create({ server, clients })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return { port: server.address().port, cpuUs: () => process.cpuUsage().user + process.cpuUsage().system }
  }
}
