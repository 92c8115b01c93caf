import type { BusLike } from '../index.ts'
import { check, option } from '../internal/check.ts'
import { dispose } from '../internal/dispose.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../internal/misspelled-options.ts'
import type { SessionOptions } from './options.ts'
import { ReplyBudget } from './replies.ts'
import { adopt, ResumableSession, type SessionOwner } from './session.ts'

export interface SessionRegistryOptions {
  /** Sessions at a time, default `Infinity`. */
  maxSessions?: number | undefined
  /** UTF-8 bytes of the replies that all sessions keep together, default 64 MiB; `Infinity` = no bound. */
  maxReplyBytes?: number | undefined
  /**
   * When unsent replies fill `maxReplyBytes`, close the session that holds the most, instead of the one that replies next. A client
   * that never reads then loses its own session. Default false.
   */
  closeLargest?: boolean | undefined
}

const REGISTRY_OPTIONS: OptionNames<SessionRegistryOptions> = {
  maxSessions: true,
  maxReplyBytes: true,
  closeLargest: true,
}

/**
 * Sessions by their id, and a bound for the bytes of their replies together. Where a reply does not fit, replies that a
 * transport took before are dropped, those of its own session first. Where none is left to drop, that session is closed.
 */
export class SessionRegistry {
  readonly #sessions = new Map<string, ResumableSession>()
  readonly #maxSessions: number
  readonly #owner: SessionOwner

  /** Throws `TypeError` or `RangeError` naming the option. */
  constructor(options: SessionRegistryOptions = {}) {
    warnOfMisspelledOptions(options, REGISTRY_OPTIONS)
    this.#maxSessions = option(options, 'maxSessions', 'number', Infinity)
    this.#owner = {
      budget: new ReplyBudget(
        option(options, 'maxReplyBytes', 'number', 67_108_864),
        option(options, 'closeLargest', 'boolean'),
      ),
      ended: ({ id }) => this.#sessions.delete(id),
    }
  }

  get size(): number {
    return this.#sessions.size
  }

  /**
   * Makes a session and keeps it until it is closed. Throws an error with `code: 'session_exists'` where a session has this
   * id, with `code: 'session_limit_exceeded'` at `maxSessions`, and what `new ResumableSession` throws; then nothing has
   * changed.
   */
  create<Bus extends BusLike>(options: SessionOptions<Bus>): ResumableSession {
    if (this.#sessions.has(check('options', options, 'object').id)) {
      throw codedError('session_exists', 'a session with this ID already exists')
    }
    if (this.size >= this.#maxSessions) {
      throw codedError('session_limit_exceeded', `maxSessions reached: ${this.#maxSessions}`)
    }
    const session = new ResumableSession(options)
    if (session.state === 'closed') return session
    adopt(session, this.#owner)
    this.#sessions.set(session.id, session)
    return session
  }

  get(id: string): ResumableSession | undefined {
    return this.#sessions.get(id)
  }

  /** Returns false where there is no such session. */
  close(id: string, reason?: string): boolean {
    const session = this.get(id)
    session?.close(reason)
    return session !== undefined
  }

  closeAll(reason?: string): void {
    for (const session of [...this.#sessions.values()]) session.close(reason)
  }

  /** `closeAll()`. */
  [dispose](): void {
    this.closeAll()
  }
}

function codedError(code: string, message: string): Error {
  return Object.assign(new Error(message), { code })
}
