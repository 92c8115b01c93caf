/* What the JSON-RPC error of a `session/load` or `session/resume` request says about the session. */

import {
  fieldsOf,
  RPC_AUTHENTICATION_REQUIRED,
  RPC_INVALID_PARAMS,
  RPC_METHOD_NOT_FOUND,
  RPC_RESOURCE_NOT_FOUND,
} from '../messages.ts'

/** Gemini CLI (the first two) and Codex report an unknown session as an internal error, with one of these texts in `data.details`. */
const UNKNOWN_SESSION = /^(Invalid session identifier|No previous sessions found|no rollout found)/

/**
 * Whether the session can never be opened. When in doubt it can: a stale ID costs one failed request, and a forgotten one costs
 * the user a conversation.
 */
export function isSessionGone(error: unknown, method: unknown, agentStoresSessions: boolean): boolean {
  const { code, data } = fieldsOf(error)
  if (code === RPC_RESOURCE_NOT_FOUND) return true
  if (code === RPC_METHOD_NOT_FOUND) return !agentStoresSessions
  // Older agents use it for an unknown ID. For `session/resume`, it means a wrong `cwd` or cursor.
  if (code === RPC_INVALID_PARAMS) return method === 'session/load'
  const { details } = fieldsOf(data)
  return typeof details === 'string' && UNKNOWN_SESSION.test(details)
}

/** Whether the same request may succeed a little later, without the user's help. */
export function isRetryable(error: unknown): boolean {
  const { code, data } = fieldsOf(error)
  if (code === RPC_AUTHENTICATION_REQUIRED || code === RPC_METHOD_NOT_FOUND || code === RPC_INVALID_PARAMS)
    return false
  // The transport has already retried the other HTTP statuses that are temporary.
  const { status = 409, needsUser } = fieldsOf(data)
  return status === 409 && !needsUser
}

export function isInUse(error: unknown): boolean {
  return fieldsOf(fieldsOf(error).data).code === 'session_in_use'
}

export function hasInvalidParams(error: unknown): boolean {
  return fieldsOf(error).code === RPC_INVALID_PARAMS
}

export function requiresAuthentication(error: unknown): boolean {
  return fieldsOf(error).code === RPC_AUTHENTICATION_REQUIRED
}
