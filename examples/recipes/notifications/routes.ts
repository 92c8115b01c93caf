// Manual: README.md in this folder
import express from 'express'
import type { BusRegistry, EventBus } from 'resumable-bus'
import { serveSse } from 'resumable-bus/node'
import { endStreams, maxDurationOf, untilLogout, userIdOf } from './logout.ts'

export type Events = { notified: { from: string; text: string }; read: { upTo: number } }

export function inboxRoutes(inboxes: BusRegistry<EventBus<Events>>) {
  const routes = express.Router()

  // List every path that logs a user in or out, including OAuth callbacks.
  routes.use(['/login', '/logout'], (req, res, next) => {
    const previous = userIdOf(req)
    res.once('close', () => res.headersSent && endStreams(previous))
    next()
  })

  routes.get('/inbox/user', (req, res) =>
    res.set('cache-control', 'private, no-store').json(userIdOf(req) ?? ''),
  )

  routes.use(['/inbox/events', '/inbox/read'], (req, res, next) => {
    const user = userIdOf(req)
    // After an account switch, an old tab sends the next user's cookie.
    if (!user || user !== req.query.user) return res.sendStatus(401)
    res.locals.inbox = inboxes.get(user)
    return next()
  })

  routes.get('/inbox/events', (req, res) =>
    serveSse(res.locals.inbox, req, res, {
      maxDurationMs: maxDurationOf(req),
      signal: untilLogout(req, res),
    }),
  )

  routes.post('/inbox/read', (req, res) => {
    const upTo = Number(req.query.upTo)
    if (!Number.isSafeInteger(upTo)) return res.sendStatus(400)
    return res.sendStatus(res.locals.inbox.publish({ type: 'read', data: { upTo } }) ? 202 : 503)
  })

  return routes
}
