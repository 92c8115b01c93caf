// Manual: docs/production/security.md
// Import your own app, bus and requireLogin here.
import { finished, type Writable } from 'node:stream'
import { serveSse } from 'resumable-bus/node'

export function maxDurationOf(req: Express.Request, limitMs = 60_000) {
  const leftMs = req.session?.cookie.maxAge ?? 0 // negative if the store renews sessions without updating this value
  return leftMs > 0 ? Math.min(limitMs, Math.max(leftMs, 1000)) : limitMs
}

const streams = new Map<AbortController, string>() // by user, because Passport changes the session ID at every login

export function untilLogout(req: Express.Request, connection: Writable) {
  if (req.user?.id == null) throw new Error('req.user needs an id')
  const stream = new AbortController()
  streams.set(stream, String(req.user.id))
  finished(connection, () => streams.delete(stream))
  Object.assign(req, { sessionID: undefined }) // detaches the session
  return stream.signal
}

export function endStreams(userId: string | number | undefined) {
  for (const [stream, id] of streams) if (id === userId?.toString()) stream.abort()
}

app.get('/events', requireLogin, (req, res) =>
  serveSse(bus, req, res, { maxDurationMs: maxDurationOf(req), signal: untilLogout(req, res) }),
)

app.post('/logout', (req, res, next) => {
  const userId = req.user?.id // before req.logout(), which removes it
  req.logout((error) => {
    if (error) return next(error)
    endStreams(userId)
    res.sendStatus(204)
  })
})

// Put this before every route that logs a user in, including OAuth callbacks.
app.use('/login', (req, res, next) => {
  const previous = req.user?.id
  res.once('close', () => endStreams(previous)) // if the login fails, the streams reconnect
  next()
})
