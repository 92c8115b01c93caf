/*
 * The history of one session, folded so that its size follows its content rather than the number of its updates.
 *
 * It is a sequence of records, each of which is replayed as one update. The first update of an entity fixes its position:
 *
 * - An upsert is folded into that first record. If it replaces the content, it deletes the entity's chunks.
 * - A chunk is joined to the entity's last chunk if possible, and otherwise gets a record at the end.
 *
 * Positions are never reused, so a client can read the transcript while it changes. Beyond `maxTranscriptBytes`, the oldest records
 * are dropped.
 */

import type { Holder, Weighing } from '../../../../core/memory/budget.ts'
import { type Fields, fieldsOf } from '../../messages.ts'
import { type EntityType, TOOL_CALL, type UpdateRule, updateRuleOf } from '../../updates.ts'
import type { ProtocolVersion } from '../../versions.ts'
import { FoldedUpsert, type SessionUpdate, StoredChunk } from './stored-updates.ts'

/** The most that V8 takes for a character. */
export const CHARACTER_BYTES = 2
const RECORD_BYTES = 300

/** A change to an existing record. A client that has already read that position needs `change` separately. */
interface Fold {
  readonly position: number
  readonly change: SessionUpdate
}

/** The memory that all transcripts of a bridge share. */
export interface TranscriptBudget {
  readonly maxBytes: number
  /** The transcript has grown or shrunk by `bytes`. This may clear any transcript. */
  resized(transcript: Transcript, bytes: number): void
}

/** The first record of an entity. */
class Entity extends FoldedUpsert {
  readonly type: EntityType
  readonly id: string
  readonly position: number
  /** The positions of the chunks since the content was last replaced. */
  chunks: number[] = []
  /** The position of the last record that holds a `_meta` of this entity. */
  lastMeta = -1

  constructor(childId: string | undefined, type: EntityType, id: string, position: number) {
    super(childId)
    this.type = type
    this.id = id
    this.position = position
  }
}

export class Transcript implements Holder {
  usedAt: number | undefined
  readonly #version: ProtocolVersion
  readonly #budget: TranscriptBudget
  readonly #records = new Map<number, Entity | StoredChunk>()
  readonly #entities = new Map<string, Entity>()
  /** The position of the last record of the session and of each subagent, which a chunk without an entity may continue. */
  readonly #lastPositions = new Map<string | undefined, number>()
  /** The chunk that was joined to last. All others are compacted. */
  #growing: StoredChunk | undefined
  /** The entity of the last update. Most updates continue it, which saves building its key. */
  #recent: Entity | undefined
  #bytes = 0
  #start = 0
  #end = 0

  constructor(version: ProtocolVersion, budget: TranscriptBudget) {
    this.#version = version
    this.#budget = budget
  }

  /** Records before this position were dropped. */
  get start(): number {
    return this.#start
  }

  /** The position of the next record. */
  get end(): number {
    return this.#end
  }

  /** It covers the session from its beginning. */
  get isComplete(): boolean {
    return this.#start === 0
  }

  get bytes(): number {
    return this.#bytes
  }

  /** The update to replay for a position. Undefined if there is none, because later updates superseded it. */
  at(position: number): SessionUpdate | undefined {
    const record = this.#records.get(position)
    const update = record instanceof Entity ? this.#upsertBeforeChunks(record) : record?.read()
    return record && update && { update, childId: record.childId }
  }

  /** The current fields of the entity that an upsert names, without content that was streamed in chunks. */
  find({ update, childId }: SessionUpdate): SessionUpdate | undefined {
    const { entity: type } = updateRuleOf(update, this.#version.updates)
    const id = type && update[type.id]
    const entity = type && typeof id === 'string' ? this.#entityOf(childId, type, id) : undefined
    const fields = entity?.read()
    if (!entity || !fields) return undefined
    const streamed = entity.chunks.length > 0 ? entity.type.chunked?.[0] : undefined
    return {
      childId,
      update: Object.fromEntries(Object.entries(fields).filter(([name]) => name !== streamed)),
    }
  }

  /** The updates that replay the fields and the content of one tool call. */
  toolCall(id: string, childId: string | undefined): SessionUpdate[] {
    const entity = this.#entityOf(childId, TOOL_CALL, id)
    return entity ? [entity.position, ...entity.chunks].flatMap((position) => this.at(position) ?? []) : []
  }

  /** Returns the change if it went into an existing record. Ignores an update that cannot be serialized. */
  add(added: SessionUpdate): Fold | undefined {
    const before = this.#bytes
    let fold: Fold | undefined
    try {
      fold = this.#add(added, updateRuleOf(added.update, this.#version.updates))
    } catch {
      // No client can be sent this update either.
    }
    while (this.#bytes > this.#budget.maxBytes) this.#delete(this.#start++)
    this.#budget.resized(this, this.#bytes - before)
    return fold
  }

  weigh(): Weighing | undefined {
    return this.#weight > 0 ? { bytes: this.#weight, shed: (bytes) => this.#shed(bytes) } : undefined
  }

  get #weight(): number {
    return CHARACTER_BYTES * this.#bytes + RECORD_BYTES * this.#records.size
  }

  /** Drops the oldest records, for the memory budget of the process. */
  #shed(bytes: number): void {
    const before = this.#bytes
    const left = Math.max(0, this.#weight - bytes)
    while (this.#weight > left) this.#delete(this.#start++)
    this.#budget.resized(this, this.#bytes - before)
  }

  /** Drops all records. From then on, the transcript is incomplete. */
  clear(): void {
    const bytes = this.#bytes
    this.#records.clear()
    this.#entities.clear()
    this.#lastPositions.clear()
    this.#growing = this.#recent = undefined
    this.#bytes = 0
    this.#start = this.#end = Math.max(this.#end, 1)
    this.#budget.resized(this, -bytes)
  }

  #add(added: SessionUpdate, rule: UpdateRule): Fold | undefined {
    const { update, childId } = added
    const { entity: type, operation, within } = rule
    const id = type && (within === undefined ? update : fieldsOf(update[within]))[type.id]
    if (!type || typeof id !== 'string') return this.#addChunk(added, rule, this.#lastPositions.get(childId))
    const known = operation === 'create' ? undefined : this.#entityOf(childId, type, id)
    if (operation === 'remove') {
      if (!known) return this.#addChunk(added, rule, undefined)
      this.#delete(known.position)
      return { position: known.position, change: added }
    }
    const entity = known ?? this.#addEntity(childId, type, id)
    this.#recent = entity
    if (operation === 'append') {
      const fold = this.#addChunk(added, rule, entity.chunks.at(-1))
      if (!fold) entity.chunks.push(this.#end - 1)
      return fold
    }
    const change = known && rule.meta === 'retain-each' ? this.#splitOffMeta(known, update) : update
    this.#upsert(entity, change, rule)
    return known && { position: known.position, change: { update: change, childId } }
  }

  #entityOf(childId: string | undefined, type: EntityType, id: string): Entity | undefined {
    const recent = this.#recent
    if (recent?.id === id && recent.type === type && recent.childId === childId) return recent
    return this.#entities.get(entityKey(childId, type, id))
  }

  #addEntity(childId: string | undefined, type: EntityType, id: string): Entity {
    const entity = new Entity(childId, type, id, this.#end)
    this.#entities.set(entityKey(childId, type, id), entity)
    this.#append(entity)
    return entity
  }

  #upsert(entity: Entity, update: Fields, rule: UpdateRule): void {
    const before = entity.bytes
    const changed = entity.apply(update, rule)
    this.#bytes += entity.bytes - before
    const { chunked } = entity.type
    if (!chunked || !changed.includes(chunked[0])) return
    for (const position of entity.chunks.splice(0)) this.#delete(position)
  }

  /** Joins the chunk to the one at `position`, or appends it. */
  #addChunk(added: SessionUpdate, { text }: UpdateRule, position = -1): Fold | undefined {
    const previous = this.#records.get(position)
    const before = previous?.bytes ?? 0
    if (!(previous instanceof StoredChunk && previous.join(added.update, text))) {
      this.#append(new StoredChunk(added, text))
      return undefined
    }
    this.#bytes += previous.bytes - before
    if (this.#growing !== previous) this.#growing?.compact()
    this.#growing = previous
    return { position, change: added }
  }

  /** Gives the `_meta` of a patch its own record, and returns the rest of the patch. */
  #splitOffMeta(entity: Entity, { _meta, ...patch }: Fields): Fields {
    if (_meta === undefined || _meta === null) return patch
    const { type, id, childId, lastMeta } = entity
    const record = new StoredChunk({ update: { sessionUpdate: type.upsert, [type.id]: id, _meta }, childId })
    // Equal pieces of output may follow each other. Beside a snapshot of the content, though, an equal `_meta` is only a label.
    const last = this.#records.get(lastMeta)
    if (patch.content && last instanceof StoredChunk && last.json === record.json) return patch
    entity.lastMeta = this.#end
    this.#append(record)
    return patch
  }

  /** If earlier chunks were dropped, emptying the entity would take them from a client that has already read them. */
  #upsertBeforeChunks(entity: Entity): Fields | undefined {
    const { upsert, id, chunked } = entity.type
    const fields = entity.read()
    const needsReset = this.#version.delimitsReplay && this.isComplete && entity.chunks.length > 0
    if (!chunked || !needsReset) return fields
    const [field, empty] = chunked
    return { sessionUpdate: upsert, [id]: entity.id, [field]: empty, ...fields }
  }

  #append(record: Entity | StoredChunk): void {
    this.#lastPositions.set(record.childId, this.#end)
    this.#records.set(this.#end++, record)
    this.#bytes += record.bytes
  }

  #delete(position: number): void {
    const record = this.#records.get(position)
    if (!record) return
    this.#records.delete(position)
    this.#bytes -= record.bytes
    if (this.#lastPositions.get(record.childId) === position) this.#lastPositions.delete(record.childId)
    if (!(record instanceof Entity)) return
    if (this.#recent === record) this.#recent = undefined
    const key = entityKey(record.childId, record.type, record.id)
    if (this.#entities.get(key) === record) this.#entities.delete(key)
  }
}

function entityKey(childId: string | undefined, { upsert }: EntityType, id: string): string {
  return JSON.stringify([childId, upsert, id])
}
