/*
 * The updates of one session, in order, for the clients that join it later: at most `maxTranscriptBytes` of JSON.
 * The oldest ones go first. All transcripts of a bridge together have `maxTotalTranscriptBytes`: above that, those of the sessions
 * that were silent for longest are emptied.
 *
 * Texts of the agent that follow each other are joined, since a model says them in pieces of a word. What the agent replays when
 * it loads a session is kept as it comes.
 */

import { fieldsOf } from '../messages.ts'

/** The `update` of a notification `session/update`. */
export interface Update {
  readonly sessionUpdate?: unknown
  readonly content?: unknown
  readonly [key: string]: unknown
}

export interface TranscriptEntry {
  readonly update: Update
  /** The subagent session that the update is about. Undefined for the session itself. */
  readonly childId?: string | undefined
}

/** A text of the agent that may go on. Its pieces are joined when it is over: strings that are joined one by one take six times the memory. */
interface OpenText {
  readonly first: TranscriptEntry
  readonly pieces: string[]
  length: number
}

/** Joined texts grow up to this many characters, so that no message to a client becomes large. */
const MAX_JOINED_LENGTH = 65_536

/** The transcripts of a bridge, which share its memory. */
export class Transcripts {
  readonly #limits: { readonly maxTranscriptBytes: number; readonly maxTotalTranscriptBytes: number }
  /** The transcripts that are not empty, in the order in which they were last added to. */
  readonly #filled = new Set<Transcript>()
  #bytes = 0

  constructor(limits: { readonly maxTranscriptBytes: number; readonly maxTotalTranscriptBytes: number }) {
    this.#limits = limits
  }

  /** `isWhole`: the session begins with the first update that is added. */
  create(isWhole: boolean): Transcript {
    return new Transcript(this.#limits.maxTranscriptBytes, isWhole, (transcript, bytes) => {
      this.#bytes += bytes
      this.#filled.delete(transcript)
      if (transcript.end > transcript.start) this.#filled.add(transcript)
      for (const oldest of this.#filled) {
        if (this.#bytes <= this.#limits.maxTotalTranscriptBytes) break
        oldest.empty()
      }
    })
  }
}

export class Transcript {
  readonly #maxBytes: number
  /** Called with how many bytes it has more, or fewer. */
  readonly #onResize: (transcript: Transcript, bytes: number) => void
  /** The JSON of each update, by its position. An object may take much more memory. */
  readonly #updates = new Map<number, string>()
  /** The entry at the last position, if it is not among the others yet. */
  #openText: OpenText | undefined
  #bytes = 0
  /** The position of the first update that is still there. */
  #start = 0
  #end = 0
  #isWhole: boolean

  constructor(maxBytes: number, isWhole: boolean, onResize: (transcript: Transcript, bytes: number) => void) {
    this.#maxBytes = maxBytes
    this.#isWhole = isWhole
    this.#onResize = onResize
    // The first update counts as dropped.
    if (!isWhole) this.#start = this.#end = 1
  }

  /** It has begun with the session. What was more than `maxTranscriptBytes` is missing all the same. */
  get isWhole(): boolean {
    return this.#isWhole
  }

  get start(): number {
    return this.#start
  }

  /** The position that the next update will have. */
  get end(): number {
    return this.#end
  }

  /** Undefined if the update was dropped. */
  at(position: number): TranscriptEntry | undefined {
    if (this.#openText && position === this.#end - 1) return joinedEntry(this.#openText)
    const json = this.#updates.get(position)
    return json === undefined ? undefined : decode(json)
  }

  /** Does nothing with an update that JSON cannot carry. */
  add(entry: TranscriptEntry, joinsText: boolean): void {
    const before = this.#bytes
    const text = textOf(entry.update)
    const last = this.#openText
    if (joinsText && last && text !== undefined && continues(last, entry, text)) {
      last.pieces.push(text)
      last.length += text.length
      this.#bytes += text.length
    } else {
      const json = text === undefined ? encode(entry) : ''
      if (json === undefined) return
      this.#closeText()
      if (text === undefined) this.#updates.set(this.#end, json)
      else this.#openText = { first: entry, pieces: [text], length: text.length }
      this.#end++
      this.#bytes += text?.length ?? json.length
    }
    while (this.#bytes > this.#maxBytes) this.#dropFirst()
    this.#onResize(this, this.#bytes - before)
  }

  /** Forgets everything. What is added from then on does not begin with the session. */
  empty(): void {
    const bytes = this.#bytes
    this.#updates.clear()
    this.#openText = undefined
    this.#bytes = 0
    // As in the constructor: the first update was dropped.
    this.#start = this.#end = Math.max(this.#end, 1)
    this.#isWhole = false
    this.#onResize(this, -bytes)
  }

  #closeText(): void {
    const text = this.#openText
    if (!text) return
    const json = encode(joinedEntry(text)) as string
    this.#updates.set(this.#end - 1, json)
    this.#bytes += json.length - text.length
    this.#openText = undefined
  }

  #dropFirst(): void {
    // A text that is open is the last.
    if (this.#start === this.#end - 1) this.#closeText()
    this.#bytes -= this.#updates.get(this.#start)?.length ?? 0
    this.#updates.delete(this.#start++)
  }
}

function joinedEntry({ first, pieces }: OpenText): TranscriptEntry {
  return { ...first, update: { ...first.update, content: { type: 'text', text: pieces.join('') } } }
}

function continues({ first, length }: OpenText, { update, childId }: TranscriptEntry, text: string): boolean {
  return (
    first.childId === childId &&
    first.update.sessionUpdate === update.sessionUpdate &&
    first.update.messageId === update.messageId &&
    length + text.length <= MAX_JOINED_LENGTH
  )
}

/** The text, if the update is a piece of the agent's text and nothing besides. */
function textOf(update: Update): string | undefined {
  const { sessionUpdate, messageId, content } = update
  if (sessionUpdate !== 'agent_message_chunk' && sessionUpdate !== 'agent_thought_chunk') return undefined
  const { type, text, ...others } = fieldsOf(content)
  const isPlain = Object.keys(update).length === (messageId === undefined ? 2 : 3) && isEmpty(others)
  return type === 'text' && typeof text === 'string' && isPlain ? text : undefined
}

function isEmpty(object: object): boolean {
  for (const _ in object) return false
  return true
}

function encode({ update, childId }: TranscriptEntry): string | undefined {
  try {
    return JSON.stringify(childId === undefined ? update : [childId, update])
  } catch {
    return undefined
  }
}

function decode(json: string): TranscriptEntry {
  const value = JSON.parse(json)
  return Array.isArray(value) ? { childId: value[0], update: value[1] } : { update: value }
}
