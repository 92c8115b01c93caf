/* The options of a session and of `attach`, checked, with every default filled in. */

import type { EventIn } from '../core/bus-like.ts'
import type { BusLike, ControlFrame, Frame } from '../index.ts'
import type { TransportStream } from '../stream/transport.ts'
import { check, checkBus, wrongType } from '../util/check.ts'
import { outOfRange } from '../util/errors.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'

export interface SessionOptions<Bus extends BusLike = BusLike> {
  /** Not empty. */
  id: string
  /** Usually one per session: a reply waits for everything that was published on it before. */
  bus: Bus
  /**
   * How long a session outlives its transport, in milliseconds, default 10,000; 0 = not at all, `Infinity` = until it is
   * closed.
   */
  graceMs?: number | undefined
  /** Milliseconds after which a `send` that is still pending closes the transport, default 30,000; 0 = never. */
  stallTimeoutMs?: number | undefined
  limits?: SessionLimits | undefined
  /**
   * Returns the message for a frame, or undefined if none is to be sent. Default: the frame itself. Called once per frame
   * and transport. An error is reported as `callback_error` and counts as undefined.
   */
  translate?: ((frame: EventIn<Bus> | ControlFrame) => unknown) | undefined
  /**
   * Called when the transport has closed or is about to. The session stays open for `graceMs`. Exceptions in any hook
   * are reported as `callback_error`.
   */
  onDetach?: (() => void) | undefined
  /** Called when a transport attaches during the grace period, but not for the session's first transport. */
  onReclaim?: (() => void) | undefined
  /** Called when a transport replaces another, before the old one is closed. */
  onReplace?: (() => void) | undefined
  /** Called when the grace period expires without a new transport. `onClose` follows. */
  onExpire?: (() => void) | undefined
  /** `cancel` was called, and the signal is aborted. */
  onCancel?: ((reason: unknown) => void) | undefined
  /** The session is closed, for whatever reason. Called once. */
  onClose?: ((reason: string | undefined) => void) | undefined
}

/** Limits on replies retained until the client acknowledges them. `Infinity` disables a limit. */
export interface SessionLimits {
  /** Default 256. */
  maxReplies?: number | undefined
  /** UTF-8 bytes of their JSON, default 1 MiB. */
  maxReplyBytes?: number | undefined
}

export interface AttachOptions {
  /**
   * Replays the events after this ID. Pass 0 to replay all retained events, for example for a new page. Default:
   * resumes after the last message that the previous transport accepted.
   */
  lastEventId?: number | undefined
  /** The epoch that `lastEventId` belongs to; ignored without one. */
  epoch?: string | undefined
}

const SESSION_RULES = {
  id: { type: 'string', required: true },
  bus: { type: 'object', required: true },
  graceMs: { type: 'number', min: 0, default: 10_000 },
  stallTimeoutMs: { type: 'number', min: 0, default: 30_000 },
  limits: { type: 'object', default: {} },
  translate: { type: 'function', default: (frame: Frame): unknown => frame },
  onDetach: { type: 'function' },
  onReclaim: { type: 'function' },
  onReplace: { type: 'function' },
  onExpire: { type: 'function' },
  onCancel: { type: 'function' },
  onClose: { type: 'function' },
} as const satisfies OptionRules<SessionOptions>

const LIMIT_RULES = {
  maxReplies: { type: 'number', default: 256 },
  maxReplyBytes: { type: 'number', default: 1_048_576 },
} as const satisfies OptionRules<SessionLimits>

const ATTACH_RULES = {
  lastEventId: { type: 'number', min: 0, max: Number.MAX_SAFE_INTEGER },
  epoch: { type: 'string' },
} as const satisfies OptionRules<AttachOptions>

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkSessionOptions(options: SessionOptions) {
  const { limits, ...rest } = readOptions(options, SESSION_RULES)
  if (rest.id === '') throw outOfRange('id must not be empty')
  checkBus(rest.bus)
  const { maxReplies, maxReplyBytes } = readOptions(limits, LIMIT_RULES)
  return { limits: { maxReplies, maxReplyBytes }, ...rest }
}

export type CheckedSessionOptions = ReturnType<typeof checkSessionOptions>

/** Throws `TypeError` naming the transport. */
export function checkTransport(transport: TransportStream): void {
  const { send, close, closed } = check('transport', transport, 'object')
  if ([send, close, closed?.then].some((one) => typeof one !== 'function')) {
    throw wrongType('transport', 'a TransportStream', transport)
  }
}

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkAttachOptions(options: AttachOptions): AttachOptions {
  return readOptions(options, ATTACH_RULES)
}
