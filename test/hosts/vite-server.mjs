/** The API server of vite.test.ts. A token is a user's name and a number, in a header or a cookie. */

import { createServer } from 'node:http'
import { serveChannels, serveSse } from 'resumable-bus/node'
import { createSqliteBus } from 'resumable-bus/sqlite'
import { createProjection } from 'resumable-bus/state'
import { jobs } from './jobs.ts'

// Longer than any test, so that no page can recover through a missed heartbeat.
const heartbeatMs = 3_600_000
const [port, file] = process.argv.slice(2)
const sessions = new Map(['ann-1', 'ann-2', 'ben-1'].map((token) => [token, new AbortController()]))
const users = new Map(
  ['ann', 'ben'].map((key) => {
    const bus = createSqliteBus({ file, key })
    return [key, { bus, snapshot: createProjection(bus, { ...jobs, storeAs: 'jobs' }) }]
  }),
)

for (const { snapshot } of users.values()) await snapshot.ready

createServer(async (req, res) => {
  const { authorization, cookie } = req.headers
  const token = (authorization ?? cookie)?.split(/[ =]/)[1]
  const session = sessions.get(token)
  const user = token?.split('-')[0]
  if (!session || session.signal.aborted) return res.writeHead(401).end()
  const { bus, snapshot } = users.get(user)
  const options = { heartbeatMs, user, signal: session.signal }
  const [, action, title] = req.url.split('/')
  if (action === 'start') {
    await bus.publish({ type: 'started', data: { id: title, title } })
    res.end(String(bus.lastEventId))
  } else if (action === 'expire') {
    session.abort()
    res.end()
  } else if (req.url === '/events/jobs') res.end(JSON.stringify(snapshot.value))
  else if (authorization) serveChannels(() => ({ bus }), req, res, options)
  else serveSse(bus, req, res, { ...options, snapshot })
}).listen(Number(port), '127.0.0.1', () => process.send('listening'))
