/* Which methods one client lacks, judging by its responses to the agent's requests. When in doubt, it counts as having a method. */

import { evictOldest } from '../../../../util/evict-oldest.ts'
import { fieldsOf, isMessage, keyOf, type Message, RPC_METHOD_NOT_FOUND } from '../../messages.ts'

/** Per client, both for methods and for requests that were settled before it responded. */
const MAX_ENTRIES = 256
/** Of a method's name, and of a request's ID. */
const MAX_NAME_LENGTH = 256
/** Of the JSON of the `initialize` parameters. */
const MAX_PROGRAM_LENGTH = 16_384

export class ClientMethods {
  /** The same for two clients that sent the same `initialize` parameters. Undefined if those are too long to keep. */
  readonly #program: string | undefined
  /** Whether every response to the method was a refusal. Never evicted, since a forgotten result could not outweigh a later refusal. */
  readonly #isRefused = new Map<unknown, boolean>()
  /** The method of each settled request that the client may still respond to, by the key of its ID. */
  readonly #owed = new Map<string, unknown>()

  constructor(initializeParams: unknown) {
    const { _meta, ...params } = fieldsOf(initializeParams)
    const json = JSON.stringify(params, withSortedKeys)
    this.#program = json.length <= MAX_PROGRAM_LENGTH ? json : undefined
  }

  /** It has responded to the method, and only ever with -32601. */
  lacks(method: unknown): boolean {
    return this.#isRefused.get(method) === true
  }

  /** It has never responded to the method, and seems to be the same program as a client that has refused it. */
  resembles(refuser: ClientMethods, method: unknown): boolean {
    const isUntried = !this.#isRefused.has(method) && this.#hasRoomFor(method)
    return isUntried && this.#program !== undefined && this.#program === refuser.#program
  }

  noteResponse(method: unknown, response: Message): void {
    const wasRefused = this.#isRefused.get(method)
    if (wasRefused === undefined && !this.#hasRoomFor(method)) return
    this.#isRefused.set(method, wasRefused !== false && isRefusal(response))
  }

  /** Of two tabs that both handle a method, one always responds after the request is settled. */
  expectLateResponse({ id, method }: Message): void {
    const key = keyOf(id)
    if (!isShort(key) || !isShort(method)) return
    this.#owed.set(key, method)
    evictOldest(this.#owed, MAX_ENTRIES)
  }

  noteLateResponse(response: Message): void {
    const key = keyOf(response.id)
    const method = this.#owed.get(key)
    if (this.#owed.delete(key)) this.noteResponse(method, response)
  }

  #hasRoomFor(method: unknown): boolean {
    return this.#isRefused.size < MAX_ENTRIES && isShort(method)
  }
}

export function isRefusal({ error }: Message): boolean {
  return fieldsOf(error).code === RPC_METHOD_NOT_FOUND
}

function isShort(name: unknown): boolean {
  return typeof name === 'string' && name.length <= MAX_NAME_LENGTH
}

/** Some languages serialize a map in a different order each time. */
function withSortedKeys(_: string, value: unknown): unknown {
  if (!isMessage(value)) return value
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
}
