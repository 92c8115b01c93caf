/* Updates as the bridge stores them: as JSON text, which takes a fraction of the memory of an object and has a known size. */

import { type Fields, fieldsOf, isMessage } from '../../messages.ts'
import type { ChunkText, UpdateRule } from '../../updates.ts'

/** An update of a session or of one of its subagents. */
export interface SessionUpdate {
  readonly update: Fields
  /** The subagent's session. Undefined for the top-level session. */
  readonly childId: string | undefined
}

/** Joined chunks grow to this many characters, which keeps the messages of a replay small. */
const MAX_JOINED_LENGTH = 65_536

/** The quotes, colon and comma around a field's name. */
const FIELD_SYNTAX_LENGTH = 4

/** Any number of upserts, folded into one. Each field has its own JSON, so a patch costs only its own size. */
export class FoldedUpsert {
  readonly childId: string | undefined
  readonly #fields = new Map<string, string>()
  #bytes = 0

  constructor(childId: string | undefined) {
    this.childId = childId
  }

  get bytes(): number {
    return this.#bytes
  }

  /** Returns the names of the fields that were set. Throws without a change if the update cannot be serialized. */
  apply(update: Fields, { operation, ignoresNull, meta }: UpdateRule): string[] {
    const isPatch = operation === 'patch' && this.#fields.size > 0
    const changes = new Map<string, string>()
    for (const [name, value] of Object.entries(update)) {
      const isIgnored = value === null && (ignoresNull === 'all' || ignoresNull?.includes(name))
      // In version 1, a patched `tool_call` must keep its kind.
      if (isPatch && (isIgnored || name === 'sessionUpdate')) continue
      const json = JSON.stringify(isPatch && name === '_meta' && !meta ? this.#patchedMeta(value) : value)
      if (json !== undefined) changes.set(name, json)
    }
    if (!isPatch) this.#fields.clear()
    for (const [name, json] of changes) this.#fields.set(name, json)
    this.#bytes = 0
    for (const [name, json] of this.#fields) this.#bytes += name.length + json.length + FIELD_SYNTAX_LENGTH
    return [...changes.keys()]
  }

  /** Undefined before the first upsert. */
  read(): Fields | undefined {
    if (this.#fields.size === 0) return undefined
    return Object.fromEntries([...this.#fields].map(([name, json]) => [name, JSON.parse(json)]))
  }

  /** A key that is set to `null` stays, because the client may still have an earlier value. */
  #patchedMeta(patch: unknown): unknown {
    if (!isMessage(patch)) return patch
    return { ...fieldsOf(JSON.parse(this.#fields.get('_meta') ?? 'null')), ...patch }
  }
}

/** An update that is never replaced in part. Further chunks that differ only in their text can be joined to it. */
export class StoredChunk {
  readonly childId: string | undefined
  /** Without the text, if it has one. */
  readonly json: string
  readonly #codec: ChunkText | undefined
  /** The parsed `json`, while chunks are being joined. Comparing each with it is faster than serializing each. */
  #fields: unknown
  #pieces: string[]
  #length: number

  /** Throws if the update cannot be serialized. */
  constructor({ update, childId }: SessionUpdate, codec?: ChunkText) {
    const text = codec?.read(update)
    this.childId = childId
    this.#codec = text === undefined ? undefined : codec
    this.json = JSON.stringify(this.#codec?.write(update, '') ?? update)
    this.#pieces = text === undefined ? [] : [text]
    this.#length = text?.length ?? 0
  }

  get bytes(): number {
    return this.json.length + this.#length
  }

  /** Appends the text of the next chunk. False if that has to stay separate. */
  join(next: Fields, codec: ChunkText | undefined): boolean {
    const text = codec === this.#codec ? codec?.read(next) : undefined
    if (!codec || text === undefined || this.#length + text.length > MAX_JOINED_LENGTH) return false
    const fields = this.#fields ?? JSON.parse(this.json)
    if (!hasJson(codec.write(next, ''), fields)) return false
    this.#fields = fields
    this.#pieces.push(text)
    this.#length += text.length
    return true
  }

  /** Word-sized pieces take six times the memory of one string, and so does a string that is built with `+=`. */
  compact(): void {
    this.#fields = undefined
    if (this.#pieces.length > 1) this.#pieces = [this.#pieces.join('')]
  }

  read(): Fields {
    const update = JSON.parse(this.json)
    return this.#codec?.write(update, this.#pieces.join('')) ?? update
  }
}

/** Whether `value` serializes like the parsed JSON, in any order of keys. May be false for a value that is not plain data. */
function hasJson(value: unknown, parsed: unknown): boolean {
  if (typeof value !== 'object' || value === null) return value === parsed
  if (!isMessage(value) || !isMessage(parsed)) return JSON.stringify(value) === JSON.stringify(parsed)
  if ('toJSON' in value) return false
  let count = 0
  for (const key in value) {
    const field = (value as Fields)[key]
    if (field === undefined) continue
    if (!Object.hasOwn(parsed, key) || !hasJson(field, (parsed as Fields)[key])) return false
    count++
  }
  return count === Object.keys(parsed).length
}
