// Manual: docs/production/security.md
import { finished, type Writable } from 'node:stream'
import type express from 'express'
import type {} from 'express-session' // adds req.session
import { type FetchHandler, toNodeHandler } from 'resumable-bus/node'
import { maxDurationOf, untilLogout, userIdOf } from './logout.ts'

export const userOf = (request: Request) => decodeURIComponent(request.headers.get('x-user-id') ?? '')

export function asUser<T>(req: Express.Request, connection: Writable, handler: (request: Request) => T) {
  return (request: Request) => {
    const userId = userIdOf(req)
    if (userId === undefined) return new Response(null, { status: 401 })
    request.headers.set('x-user-id', encodeURIComponent(userId)) // replaces what the client sent
    const close = () => connection.destroy()
    untilLogout(req, connection).onabort = close
    const timer = setTimeout(close, maxDurationOf(req, 300_000))
    finished(connection, () => clearTimeout(timer))
    return handler(request)
  }
}

export function userRoute(handler: FetchHandler): express.RequestHandler {
  return (req, res) => {
    if (req.method === 'POST' && userIdOf(req) && req.session) renewSession(req, res)
    return toNodeHandler(asUser(req, res, handler))(req, res)
  }
}

/** Renews the session now, because express-session does not renew a detached one. */
function renewSession(req: express.Request, res: express.Response) {
  const { session, sessionID } = req
  session.touch()
  req.sessionStore.touch?.(sessionID, session, () => {})
  const { writeHead } = res
  res.writeHead = (...args: unknown[]) => {
    Object.assign(req, { sessionID }) // only while express-session writes the cookie
    try {
      return Reflect.apply(writeHead, res, args)
    } finally {
      Object.assign(req, { sessionID: undefined })
    }
  }
}
