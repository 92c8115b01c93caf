import type { LogBusOptions } from '../../src/backends/log/index.ts'
import type { Node } from '../support/log/shared-bus.ts'

/** A backend of one test's own, with one log. It keeps what it has confirmed, unless a backup is restored. */
export interface Site {
  /** The backend keeps expired events until the stored projections have them. */
  readonly holdsExpiredEvents?: true
  /** A bus on the log with connections of its own, as if in another process. Closed after the test. */
  node(options?: LogBusOptions): Promise<Node>
  /** Like `node`, in a setup that delivers no notifications. */
  nodeWithoutNotifications(options?: LogBusOptions): Promise<Node>
  kill(): Promise<void>
  up(): Promise<void>
  /** Copies what is stored now. The returned function restores the copy, and is called between `kill` and `up`. */
  backup(): () => void
}

export type StartSite = () => Promise<Site>

export async function pairOn(site: Site, options?: LogBusOptions): Promise<[Node, Node]> {
  return [await site.node(options), await site.node(options)]
}
