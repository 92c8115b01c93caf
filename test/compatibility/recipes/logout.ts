// The recipe of c2179a56, which programs have copied. Do not change it.
/// <reference types="node" />
import { finished, type Writable } from 'node:stream'

/** The ID of `req.user`, whose type each app defines. Undefined without a login. */
export function userIdOf(req: object) {
  const { user } = req as { user?: { id?: unknown } }
  if (user && user.id == null) throw new Error('req.user needs an id')
  return user ? String(user.id) : undefined
}

export function maxDurationOf(req: object, limitMs = 60_000) {
  const { session } = req as { session?: { cookie?: { maxAge?: number | null } } }
  const leftMs = session?.cookie?.maxAge ?? 0 // negative if the store renews sessions without updating this value
  return leftMs > 0 ? Math.min(limitMs, Math.max(leftMs, 1000)) : limitMs
}

// By user, because Passport changes the session ID at every login.
const streams = new Map<AbortController, [userId: string, shutdown: AbortSignal | undefined]>()

/** A signal that `endStreams` or `shutdown` aborts. Express must pass its own `req`. Other frameworks pass `{ user }`. */
export function untilLogout(req: object, connection: Writable, shutdown?: AbortSignal) {
  const userId = userIdOf(req)
  if (userId === undefined) throw new Error('req.user needs an id')
  const stream = new AbortController()
  streams.set(stream, [userId, shutdown])
  finished(connection, () => streams.delete(stream))
  Object.assign(req, { sessionID: undefined }) // detaches the session
  shutdown?.addEventListener('abort', onShutdown) // has no effect the second time
  return shutdown?.aborted ? shutdown : stream.signal
}

/** Not `AbortSignal.any`, whose cleanup blocks Node 22 for seconds if thousands of streams share one signal. */
function onShutdown(this: AbortSignal) {
  for (const [stream, [, shutdown]] of streams) if (shutdown === this) stream.abort(this.reason)
}

export function endStreams(userId: string | number | undefined) {
  for (const [stream, [id]] of streams) if (id === userId?.toString()) stream.abort()
}

/** For when this process may have missed a logout. The clients reconnect, and each route checks access again. */
export function endAllStreams() {
  for (const stream of streams.keys()) stream.abort()
}
