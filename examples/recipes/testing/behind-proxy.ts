// Manual: docs/guides/testing.md
import { createServer, type RequestListener } from 'node:http'
import { serveSse } from 'resumable-bus/node'
import { checkEndpoint } from 'resumable-bus/testing'

let app: RequestListener
const server = createServer((req, res) => app(req, res)).listen(3000, '127.0.0.1')

await checkEndpoint(
  (bus) => {
    app = (req, res) => serveSse(bus, req, res) // or your app
    return (request) => fetch(request.url.replace('localhost', '127.0.0.1:8080'), request)
  },
  { strict: true, cursorParam: 'lastEventId' },
).finally(() => server.close())
