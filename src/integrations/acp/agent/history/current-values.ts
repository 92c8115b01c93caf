import { evictOldest } from '../../../../util/evict-oldest.ts'
import { type Fields, keyOf } from '../../messages.ts'
import { SUBAGENT, type UpdateRule } from '../../updates.ts'
import { FoldedUpsert, type SessionUpdate } from './stored-updates.ts'

/** Only subagents make the number of values grow, so only theirs are dropped, oldest first. */
const MAX_SUBAGENT_VALUES = 1024

/** The current values of a session and its subagents, including the subagents themselves. They outlast a truncated transcript. */
export class CurrentValues {
  readonly #own = new Map<string, FoldedUpsert>()
  readonly #ofSubagents = new Map<string, FoldedUpsert>()

  /** Ignores an update that is only history, or that cannot be serialized. */
  apply({ update, childId }: SessionUpdate, rule: UpdateRule): void {
    const isSubagent = rule.entity === SUBAGENT
    if (!isSubagent && rule.retention !== 'current') return
    const values = isSubagent || childId !== undefined ? this.#ofSubagents : this.#own
    const key = keyOfValue({ update, childId }, isSubagent)
    const value = values.get(key) ?? new FoldedUpsert(childId)
    try {
      value.apply(update, rule)
    } catch {
      return
    }
    values.set(key, value)
    evictOldest(values, MAX_SUBAGENT_VALUES)
  }

  /** The `subagent_update` of each subagent, parents first. */
  subagents(): SessionUpdate[] {
    return read(this.#ofSubagents).filter(({ update }) => update.sessionUpdate === SUBAGENT.upsert)
  }

  /** Everything but the subagents themselves. */
  values(): SessionUpdate[] {
    const ofSubagents = read(this.#ofSubagents).filter(
      ({ update }) => update.sessionUpdate !== SUBAGENT.upsert,
    )
    return [...ofSubagents, ...read(this.#own)]
  }

  /** Patches the top-level session's value of this kind, without creating one. */
  patchOwn(update: Fields): void {
    const patch = { update, childId: undefined }
    if (this.#own.has(keyOfValue(patch, false)))
      this.apply(patch, { retention: 'current', operation: 'patch' })
  }

  /** Deletes the matching values of the top-level session. */
  deleteOwn(matches: (update: Fields) => boolean): void {
    for (const [key, value] of this.#own) if (matches(value.read() ?? {})) this.#own.delete(key)
  }

  /** Deletes fields from the `subagent_update` of each child of `parentId`. */
  deleteSubagentFields(parentId: string | undefined, names: readonly string[]): void {
    for (const value of this.#ofSubagents.values()) {
      const update = value.childId === parentId ? value.read() : undefined
      if (update?.sessionUpdate !== SUBAGENT.upsert) continue
      const kept = Object.entries(update).filter(([name]) => !names.includes(name))
      value.apply(Object.fromEntries(kept), { operation: 'replace' })
    }
  }

  clear(): void {
    this.#own.clear()
    this.#ofSubagents.clear()
  }
}

function keyOfValue({ update, childId }: SessionUpdate, isSubagent: boolean): string {
  return JSON.stringify([childId, update.sessionUpdate, isSubagent && keyOf(update.sessionId)])
}

function read(values: ReadonlyMap<string, FoldedUpsert>): SessionUpdate[] {
  return [...values.values()].map((value) => ({ update: value.read() ?? {}, childId: value.childId }))
}
