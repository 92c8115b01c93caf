/*
 * What permission requests add to the history of their tool calls.
 *
 * Version 1 does not say whether a request's `toolCall` updates the call or only describes the dialog, and agents use it for both.
 * So there it fills only what the updates lack.
 */

import { evictOldest } from '../../../util/evict-oldest.ts'
import { type Fields, fieldsOf, type Message, sessionOf } from '../messages.ts'
import { updateNotification } from '../protocol.ts'
import { TOOL_CALL } from '../updates.ts'
import type { ProtocolVersion } from '../versions.ts'
import type { SessionUpdate } from './stored-updates.ts'
import type { Transcript } from './transcript.ts'

/** An agent may never mention such a call again, so the oldest are dropped. */
const MAX_UNANNOUNCED_CALLS = 256

/** What a client gets in place of a request that was settled before it could be sent: what that added to the history, if anything. */
export interface Substitute {
  message?: Message
}

const substitutes = /* @__PURE__ */ new WeakMap<Message, Substitute>()

/** To be called when the request is queued for a client. */
export function substituteFor(request: Message): Substitute | undefined {
  return substitutes.get(request)
}

function setSubstitute(request: Message, update: Fields | undefined): void {
  const substitute = substitutes.get(request) ?? {}
  if (update) substitute.message = updateNotification(sessionOf(request) as string, update)
  substitutes.set(request, substitute)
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
    setSubstitute(request, update)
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
    const { call, request } = unannounced
    if (update.sessionUpdate === 'tool_call')
      return { update: { ...update, ...lackedBy(update, call) }, childId }
    // A `tool_call` is invalid without a title.
    const sessionUpdate = call.title === undefined ? TOOL_CALL.upsert : 'tool_call'
    setSubstitute(request, { ...call, sessionUpdate })
    // From now on, clients get the call from the history, and must not get it twice.
    substitutes.delete(request)
    const changes = pick(update, (_, value) => value !== null && value !== undefined)
    return { update: { ...call, ...changes, sessionUpdate }, childId }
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
