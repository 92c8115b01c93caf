/* Sorts the errors of Redis into those that pass and those that only an operator can fix. */

import { createError } from '../../util/errors.ts'
import { Refusal, reasonOf } from '../log/errors.ts'
import type { LogErrorKind } from '../log/shared-log.ts'

type RefusalCode = 'permission_denied' | 'key_conflict' | 'backend_unsupported' | 'event_too_large'

export class RedisRefusal extends Refusal<RefusalCode> {}

/** Scripts of Redis 7.0 report a denied command without `NOPERM`, and without its name. */
const DENIED = /^NOPERM|^ERR (ACL failure|The user executing the script)/

const REFUSALS: readonly [pattern: RegExp, code: RefusalCode, advice: string][] = [
  [
    /^NOPERM.*(one of the channels|a channel|' channel|'spublish')/,
    'permission_denied',
    'for ephemeral events, the ACL user needs +@pubsub and a channel pattern that matches its keys',
  ],
  [
    DENIED,
    'permission_denied',
    'the ACL user needs +@stream +@scripting +@hash +exists +del +pexpire for its keys',
  ],
  [
    /^ERR unknown command.{1,2}spublish/i,
    'backend_unsupported',
    'ephemeral events need sharded Pub/Sub to reach other processes',
  ],
  [/^WRONGTYPE/, 'key_conflict', 'choose another key or prefix'],
  [
    /^ERR Protocol error: invalid bulk length/,
    'event_too_large',
    "it exceeds the server's proto-max-bulk-len",
  ],
  [/^ERR (unknown command|.*Invalid stream ID)/, 'backend_unsupported', 'Redis 7 or later is required'],
]

/** Gives an error of Redis a code if it is permanent, and returns any other as it is. */
export function explain(error: unknown, key: string): unknown {
  if (error instanceof RedisRefusal) return error
  const message = messageOf(error)
  const [, code, advice] = REFUSALS.find(([pattern]) => pattern.test(message)) ?? []
  return code
    ? new RedisRefusal(code, `${message} (key ${JSON.stringify(key.slice(0, 200))}: ${advice})`, error)
    : error
}

export function classify(error: unknown): LogErrorKind {
  if (error instanceof RedisRefusal) return 'fatal'
  return replyCodeOf(error) === '' ? 'unknown' : 'rejected'
}

/** Whether only a new connection, with the client's current credentials, can help. */
export function needsLogin(error: unknown): boolean {
  return /^(NOAUTH|WRONGPASS)\b/.test(messageOf(error))
}

/** Not a refusal: the address may lead to a primary again. */
export function notPrimary(cause?: unknown): Error {
  return createError('not_primary', 'READONLY this Redis is a replica', { cause })
}

/** The word that an error reply begins with, such as `NOSCRIPT`. Empty for other errors, such as a lost connection. */
export function replyCodeOf(error: unknown): string {
  return /^[A-Z]{2,}\b/.exec(messageOf(error))?.[0] ?? ''
}

export function messageOf(error: unknown): string {
  return String(reasonOf(error) ?? error)
}
