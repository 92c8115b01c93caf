/* What this package's client and bridge negotiate in `initialize`, under one key in the `_meta` of its params and its result. */

import { fieldsOf, isMessage } from './messages.ts'

const META_KEY = 'resumable-bus'

export interface InitializeTerms {
  /**
   * From a client that reconnects, such as a reloaded page: the ID of its previous connection. It gets that connection's agent if
   * the owner is the same and the agent is still running. Otherwise this is ignored.
   */
  readonly connection?: unknown
  /** From the client: a name shared by all its connections, so that the responses to its prompts reach the current one. */
  readonly client?: unknown
  /** From the bridge, only if the client has its previous agent: the IDs of pending agent requests that name no session. */
  readonly openRequests?: unknown
  /** WebSocket only. From the client: the version of the resume protocol, 1. From the bridge: the secret connection ID. */
  readonly resume?: unknown
  /** WebSocket only, from the bridge: the heartbeat interval, or 0 for none. */
  readonly heartbeatMs?: unknown
  /** WebSocket only, from the bridge: the size of the largest message that it accepts, or `null` for no limit. */
  readonly maxBodyBytes?: unknown
}

/** The terms in the `params` of `initialize`, or in its result. */
export function termsIn(value: unknown): InitializeTerms | undefined {
  const { _meta: meta } = (value ?? {}) as { _meta?: Record<string, unknown> | null }
  const terms = meta?.[META_KEY]
  return isMessage(terms) ? (terms as InitializeTerms) : undefined
}

/** Copies `params` or a result and replaces its terms. `undefined` removes them. */
export function withTerms(value: unknown, terms: InitializeTerms | undefined): Record<string, unknown> {
  const { _meta: meta, ...rest } = fieldsOf(value)
  const { [META_KEY]: _, ...others } = fieldsOf(meta)
  const merged = { ...others, ...(terms && { [META_KEY]: terms }) }
  return { ...rest, ...(Object.keys(merged).length > 0 && { _meta: merged }) }
}
