/*
 * What permission requests add to the history of their tool calls.
 *
 * Version 1 does not say whether a request's `toolCall` updates the call or only describes the dialog, and agents use it for both.
 * So there it fills only what the updates lack.
 */

import { evictOldest } from '../../../../util/evict-oldest.ts'
import { type Fields, fieldsOf, type Message, sessionOf } from '../../messages.ts'
import { updateIn, updateNotification } from '../../protocol.ts'
import { TOOL_CALL } from '../../updates.ts'
import type { ProtocolVersion } from '../../versions.ts'
import type { SessionUpdate } from './stored-updates.ts'
import type { Transcript } from './transcript.ts'

/** An agent may never mention such a call again, so the oldest are dropped. */
const MAX_UNANNOUNCED_CALLS = 256

/** A request that is settled before it can be sent to a client is omitted. That client gets `message`, which the history has too. */
export interface Substitute {
  readonly request: Message
  readonly message: Message
}

/** By what they replace: the request itself, or the first update of a call that only the request has announced. */
const substitutes = /* @__PURE__ */ new WeakMap<object, Substitute>()

export function substituteFor(message: Message): Substitute | undefined {
  return substitutes.get(updateIn(message) ?? message)
}

function setSubstitute(replaced: object, request: Message, update: Fields): void {
  substitutes.set(replaced, { request, message: updateNotification(sessionOf(request) as string, update) })
}

export class PermissionSubjects {
  readonly #version: ProtocolVersion
  /** The calls that only requests have mentioned so far, with the last of those. */
  readonly #unannounced = new Map<string, { readonly call: Fields; readonly request: Message }>()

  constructor(version: ProtocolVersion) {
    this.#version = version
  }

  /** The update to record for a permission request, if any. */
  updateFor(request: Message, childId: string | undefined, transcript: Transcript): Fields | undefined {
    const update = this.#version.upsertsPermissionSubject
      ? subjectOf(request)
      : this.#fill(request, childId, transcript)
    if (update) setSubstitute(request, request, update)
    return update
  }

  #fill(request: Message, childId: string | undefined, transcript: Transcript): Fields | undefined {
    const { _meta, ...toolCall } = fieldsOf(fieldsOf(request.params).toolCall)
    const update = asUpsert(toolCall)
    if (!update) return undefined
    const known = transcript.find({ update, childId })
    if (known) {
      const lacked = lackedBy(known.update, update)
      return isEmpty(lacked) ? undefined : asUpsert({ toolCallId: update.toolCallId, ...lacked })
    }
    const key = keyOfCall({ update, childId })
    const earlier = this.#unannounced.get(key)?.call ?? {}
    this.#unannounced.set(key, { call: { ...earlier, ...lackedBy(earlier, update) }, request })
    evictOldest(this.#unannounced, MAX_UNANNOUNCED_CALLS)
    return undefined
  }

  /** Completes the first update of a call that only requests have mentioned. Returns any other update unchanged. */
  complete(added: SessionUpdate): SessionUpdate {
    const { update, childId } = added
    if (update.sessionUpdate !== 'tool_call' && update.sessionUpdate !== TOOL_CALL.upsert) return added
    const unannounced = this.#unannounced.size > 0 && this.#unannounced.get(keyOfCall(added))
    if (!unannounced) return added
    this.#unannounced.delete(keyOfCall(added))
    const completed = withRequested(update, unannounced.call)
    setSubstitute(update, unannounced.request, completed)
    return { update: completed, childId }
  }

  clear(): void {
    this.#unannounced.clear()
  }
}

function subjectOf({ params }: Message): Fields | undefined {
  const { type, toolCall } = fieldsOf(fieldsOf(params).subject)
  return type === 'tool_call' ? asUpsert(fieldsOf(toolCall)) : undefined
}

function asUpsert(toolCall: Fields): Fields | undefined {
  return typeof toolCall.toolCallId === 'string'
    ? { ...toolCall, sessionUpdate: TOOL_CALL.upsert }
    : undefined
}

function withRequested(update: Fields, requested: Fields): Fields {
  if (update.sessionUpdate === 'tool_call') return { ...update, ...lackedBy(update, requested) }
  const call = { ...requested, ...pick(update, (_, value) => value !== null && value !== undefined) }
  // A `tool_call` is invalid without a title.
  return call.title === undefined ? call : { ...call, sessionUpdate: 'tool_call' }
}

/** The title of a call without input is a placeholder, such as "Shell". */
function lackedBy(call: Fields, requested: Fields): Fields {
  const lacks = (name: string) => isEmpty(call[name]) || (name === 'title' && isEmpty(call.rawInput))
  return pick(requested, (name, value) => lacks(name) && !isEmpty(value))
}

function pick(fields: Fields, matches: (name: string, value: unknown) => boolean): Fields {
  return Object.fromEntries(Object.entries(fields).filter(([name, value]) => matches(name, value)))
}

function isEmpty(value: unknown): boolean {
  return (
    value === undefined ||
    value === '' ||
    (typeof value === 'object' && Object.keys(value ?? {}).length === 0)
  )
}

function keyOfCall({ update, childId }: SessionUpdate): string {
  return JSON.stringify([childId, update.toolCallId])
}
