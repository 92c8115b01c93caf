import { evictOldest } from '../../util/evict-oldest.ts'
import { type Message, sessionOf } from './messages.ts'
import { updateIn } from './protocol.ts'

/** Beyond this, the child that has gone longest without an announcement is forgotten. */
const MAX_CHILDREN = 10_000

/**
 * The child sessions that an agent has announced. Clients never open them, so a child's traffic shares the stream, the clients and
 * the history of its top-level session.
 */
export class Subagents {
  readonly #roots = new Map<string, string>()

  /** To be called with each call from the agent. */
  observe(call: Message): void {
    const child = childAnnouncedBy(call)
    const parent = sessionOf(call)
    if (parent === undefined || typeof child !== 'string') return
    this.#roots.delete(child)
    this.#roots.set(child, this.rootOf(parent))
    evictOldest(this.#roots, MAX_CHILDREN)
  }

  /** The top-level session of a child, or the session itself. */
  rootOf(sessionId: string): string {
    return this.#roots.get(sessionId) ?? sessionId
  }
}

function childAnnouncedBy(call: Message): unknown {
  const update = updateIn(call)
  if (update?.sessionUpdate === 'subagent_update') return update.sessionId
  // Not in the schemas, but Claude and Codex send it to some editors.
  return update?.sessionUpdate === 'subagent_spawned' ? update.subagentSessionId : undefined
}
