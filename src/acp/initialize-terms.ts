/* The terms on which both ends agree in `initialize`: an entry in its `_meta`, and in that of its result, named like this package. */

import { fieldsOf, isMessage } from './messages.ts'

const META_KEY = 'resumable-bus'

export interface InitializeTerms {
  /**
   * From a client that comes back with a new connection, as a reloaded page does: the id of its last one. The bridge then gives it the
   * agent of that connection, if the same owner asks and the agent is still there; otherwise the connection begins like any other.
   */
  readonly connection?: unknown
  /** From the client: a name that is the same on all its connections. The answers to its prompts follow it from one to the next. */
  readonly client?: unknown
  /** From the bridge, only if the client is back with the same agent: the ids of the agent's open requests about no session. */
  readonly openRequests?: unknown
  /** Over WebSocket. From the client: the version of the wire that resumes, 1. From the bridge: the id of the connection, a secret. */
  readonly resume?: unknown
  /** Over WebSocket, from the bridge: how often it shows that it is alive; 0 = never. */
  readonly heartbeatMs?: unknown
}

/** The terms in the `params` of `initialize`, or in its result. */
export function termsIn(value: unknown): InitializeTerms | undefined {
  const { _meta: meta } = (value ?? {}) as { _meta?: Record<string, unknown> | null }
  const terms = meta?.[META_KEY]
  return isMessage(terms) ? (terms as InitializeTerms) : undefined
}

/** A copy of `params` or of a result, with these terms in place of others; without any where `terms` is undefined. */
export function withTerms(value: unknown, terms: InitializeTerms | undefined): Record<string, unknown> {
  const { _meta: meta, ...rest } = fieldsOf(value)
  const { [META_KEY]: _, ...others } = fieldsOf(meta)
  const merged = { ...others, ...(terms && { [META_KEY]: terms }) }
  return { ...rest, ...(Object.keys(merged).length > 0 && { _meta: merged }) }
}
