/* JSON-RPC 2.0 messages of ACP: their types, the session that they name, and those that this package creates. */

/** A JSON-RPC message. Only its shape is checked, and its content is forwarded unchanged. */
export interface Message {
  readonly jsonrpc?: unknown
  readonly id?: unknown
  readonly method?: unknown
  readonly params?: unknown
  readonly result?: unknown
  readonly error?: unknown
}

/**
 * A peer's JSON-RPC output (`readable`) and input (`writable`). Compatible with `@agentclientprotocol/sdk` streams,
 * including `ndJsonStream`.
 */
export interface MessageStream {
  /** The messages that the peer sends, as parsed objects. */
  // biome-ignore lint/suspicious/noExplicitAny: users have message types of their own.
  readonly readable: ReadableStream<any>
  /** Takes the messages for the peer, as objects. */
  // biome-ignore lint/suspicious/noExplicitAny: as above.
  readonly writable: WritableStream<any>
}

/** Prefix of the notifications that this library adds to ACP. */
export const OWN_METHODS = '_resumable_bus/'

/** The result that ACP requires if a turn is canceled before the user has decided. */
const CANCELLED_PERMISSION = { outcome: { outcome: 'cancelled' } }

export const RPC_REQUEST_CANCELLED = -32_800
export const RPC_INTERNAL_ERROR = -32_603
export const RPC_INVALID_REQUEST = -32_600
export const RPC_METHOD_NOT_FOUND = -32_601
export const RPC_AUTHENTICATION_REQUIRED = -32_000
export const RPC_RESOURCE_NOT_FOUND = -32_002
export const RPC_INVALID_PARAMS = -32_602

export function isMessage(value: unknown): value is Message {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

export type Fields = Readonly<Record<string, unknown>>

/** The fields of an unvalidated JSON value. Anything but an object has none. */
export function fieldsOf(value: unknown): Fields {
  return isMessage(value) ? (value as Fields) : {}
}

/** The fields of each item of an unvalidated JSON array. Anything but an array has no items. */
export function listOf(value: unknown): Fields[] {
  return Array.isArray(value) ? value.map(fieldsOf) : []
}

/** A call that expects a response: it has a method and a valid ID. */
export function isRequest({ jsonrpc, id, method }: Message): boolean {
  return jsonrpc === '2.0' && typeof method === 'string' && keyOf(id) !== ''
}

/** A result or an error: a message with an id and without a method. */
export function isResponse(message: Message): boolean {
  return !('method' in message) && 'id' in message
}

/** A JSON-RPC id as the key of a map, in which `1` and `"1"` differ. Empty for a value that cannot be an id. */
export function keyOf(id: unknown): string {
  if (typeof id === 'string') return `s${id}`
  if (typeof id === 'number') return Number.isFinite(id) ? `n${id}` : ''
  return id === null ? 'null' : ''
}

/** The session that a request or a notification is about. */
export function sessionOf(message: Message): string | undefined {
  return 'method' in message ? sessionIdIn(message.params) : undefined
}

/** The session that a response names, as those to `session/new` and `session/fork` do. */
export function sessionInResult(message: Message): string | undefined {
  return isResponse(message) ? sessionIdIn(message.result) : undefined
}

function sessionIdIn(value: unknown): string | undefined {
  const { sessionId } = (value ?? {}) as { sessionId?: unknown }
  return typeof sessionId === 'string' ? sessionId : undefined
}

export function notification(method: string, params: unknown): Message {
  return { jsonrpc: '2.0', method, params }
}

/** A control frame of the bus, or another fact about a stream, as a notification to the client. */
export function ownNotification(type: string, params: unknown): Message {
  return notification(OWN_METHODS + type, params)
}

export function errorResponse(
  id: unknown,
  message: string,
  data?: unknown,
  code = RPC_INTERNAL_ERROR,
): Message {
  return { jsonrpc: '2.0', id, error: { code, message, ...(data !== undefined && { data }) } }
}

/** The response to a request that its recipient will no longer handle. */
export function cancelledResponse({ id, method }: Message): Message {
  if (method === 'session/request_permission') return { jsonrpc: '2.0', id, result: CANCELLED_PERMISSION }
  return errorResponse(id, 'Request cancelled', undefined, RPC_REQUEST_CANCELLED)
}

/** Whether the response grants the permission that the request asks for. */
export function isApproval({ params }: Message, { result }: Message): boolean {
  const { optionId } = fieldsOf(fieldsOf(result).outcome)
  const options = optionId === undefined ? [] : listOf(fieldsOf(params).options)
  return options.some((option) => option.optionId === optionId && /^allow/.test(`${option.kind}`))
}

/** The ID of the tool call that a permission request of either version is about. Undefined for any other request. */
export function requestedToolCallId({ method, params }: Message): string | undefined {
  if (method !== 'session/request_permission') return undefined
  const subject = fieldsOf(fieldsOf(params).subject ?? params)
  const { toolCallId } = fieldsOf(subject.toolCall ?? subject)
  return typeof toolCallId === 'string' ? toolCallId : undefined
}

/** Whether a permission request belongs to work in the `background` of a `state_update`, which a cancel spares. */
export function isOfBackground(request: Message, background: readonly Fields[]): boolean {
  const toolCallId = requestedToolCallId(request)
  return background.some((work) =>
    work.type === 'subagent'
      ? work.sessionId === sessionOf(request)
      : toolCallId !== undefined && work.toolCallId === toolCallId,
  )
}
