import type { Connector } from './connector.ts'
import type { PendingRequests } from './pending-requests.ts'
import type { OpenSessions } from './sessions.ts'

interface StreamUsers {
  readonly connector: Connector
  readonly requests: PendingRequests
  readonly sessions: OpenSessions
}

/** Over HTTP/1.1, sessions that were only inspected, failed to open or expired would use up the browser's six connections. */
export function closeStreamIfUnused(session: string, { connector, requests, sessions }: StreamUsers): void {
  if (sessions.isInUse(session) || requests.of(session).length > 0) return
  connector.connection?.closeSession(session)
}
