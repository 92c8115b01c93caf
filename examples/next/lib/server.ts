import { after, type NextRequest } from 'next/server'
import { resumable } from 'resumable-bus/fetch'
import { createSqliteBus } from 'resumable-bus/sqlite'
import { createProjection } from 'resumable-bus/state'
import { activity, type Events } from './activity'
import { currentUser } from './auth'
import { database } from './database'
import { respond } from './respond'
import { singleton } from './singleton'

export const server = singleton('server', () => {
  const bus = createSqliteBus<Events>({ database: database(), key: 'activity', onDiagnostic: console.warn })
  const projection = createProjection(bus, { ...activity, storeAs: 'counts' })
  const chat = resumable((request: NextRequest, user: string) => respond(request, user, bus), {
    ownerOf: currentUser,
    nameOf: async (request) => (await request.json()).id,
    // Without this, Next.js exits on SIGTERM in the middle of a response that nobody is reading.
    waitUntil: after,
  })

  // Next.js waits for open responses before it exits, so the event streams must end. Other requests may still publish.
  const stop = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM']) {
    process.once(signal, async () => {
      await chat.drain(20_000)
      stop.abort()
    })
  }
  process.once('exit', () => bus.close())
  return { bus, projection, chat, signal: stop.signal }
})

/** The counts for a first render. The projection has its initial value until it has loaded the stored one. */
export async function loadCounts() {
  const { projection } = server()
  await projection.ready
  return projection.value
}
