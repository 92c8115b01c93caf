/* The options of a session and of `attach`, checked, with every default filled in. */

import type { EventIn } from '../core/bus-like.ts'
import type { BusLike, ControlFrame, Frame } from '../index.ts'
import type { TransportStream } from '../stream/transport.ts'
import { check, checkBus, option, wrongType } from '../util/check.ts'
import { outOfRange } from '../util/errors.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../util/misspelled-options.ts'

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

const SESSION_OPTIONS: OptionNames<SessionOptions> = {
  id: true,
  bus: true,
  graceMs: true,
  stallTimeoutMs: true,
  limits: true,
  translate: true,
  onDetach: true,
  onReclaim: true,
  onReplace: true,
  onExpire: true,
  onCancel: true,
  onClose: true,
}

const SESSION_LIMITS: OptionNames<SessionLimits> = {
  maxReplies: true,
  maxReplyBytes: true,
}

const ATTACH_OPTIONS: OptionNames<AttachOptions> = {
  lastEventId: true,
  epoch: true,
}

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkSessionOptions(options: SessionOptions) {
  warnOfMisspelledOptions(options, SESSION_OPTIONS)
  const id = check('id', check('options', options, 'object').id, 'string')
  if (id === '') throw outOfRange('id must not be empty')
  const bus = checkBus(options.bus)
  const limits: SessionLimits = option(options, 'limits', 'object') ?? {}
  warnOfMisspelledOptions(limits, SESSION_LIMITS)
  const hook = <Name extends keyof SessionOptions>(name: Name) => option(options, name, 'function')
  return {
    id,
    bus,
    graceMs: option(options, 'graceMs', 'number', 10_000, 0),
    stallTimeoutMs: option(options, 'stallTimeoutMs', 'number', 30_000, 0),
    limits: {
      maxReplies: option(limits, 'maxReplies', 'number', 256),
      maxReplyBytes: option(limits, 'maxReplyBytes', 'number', 1_048_576),
    },
    translate: hook('translate') ?? ((frame: Frame): unknown => frame),
    onDetach: hook('onDetach'),
    onReclaim: hook('onReclaim'),
    onReplace: hook('onReplace'),
    onExpire: hook('onExpire'),
    onCancel: hook('onCancel'),
    onClose: hook('onClose'),
  }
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
export function checkAttachOptions(options: AttachOptions) {
  warnOfMisspelledOptions(options, ATTACH_OPTIONS)
  const lastEventId = option(options, 'lastEventId', 'number', undefined, 0, Number.MAX_SAFE_INTEGER)
  return { lastEventId, epoch: option(options, 'epoch', 'string') }
}
