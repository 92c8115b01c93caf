/* The options of a bus and of its subscribers, checked, with every default filled in. */

import { EPOCH_PATTERN } from '../../protocol/cursor.ts'
import { bindContext, captureContext } from '../../util/async-context.ts'
import { check, checkSignal, option, rejectListener, wrongType } from '../../util/check.ts'
import { outOfRange } from '../../util/errors.ts'
import { warnOfIgnoredStart } from '../../util/ignored-start.ts'
import { plainOptions } from '../../util/instance-options.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../../util/misspelled-options.ts'
import { randomHex } from '../../util/random.ts'
import { type OptionRules, readOptions } from '../../util/read-options.ts'
import type { CloseOptions, SubscribeOptions } from './bus-like.ts'
import { cursorIdIn } from './cursor-option.ts'
import type { Diagnostic } from './diagnostics.ts'
import type { Filter } from './filter-index.ts'
import { checkSchemas, type SchemaOptions } from './schemas.ts'

/** Retention, limits and identity of an `EventBus`. Limits are integers, or `Infinity` for none. */
export interface EventBusOptions {
  /**
   * Number of events retained for replay; 0 disables replay. Default: 8000, or on a backend a larger size that the log was last
   * opened with. Clamped to 1,000,000, as is `Infinity`.
   *
   * A bus that keeps a log's larger size also keeps the `maxRingBytes` that came with it, unless it sets its own.
   */
  ringSize?: number | undefined
  /**
   * Maximum size of retained events, in UTF-8 bytes of JSON. Default: the process's memory budget. On a backend, a value that you
   * set also deletes stored events. A single larger event is delivered live and clears the ring.
   *
   * The memory budget deletes no stored events. In a registry without `maxTotalBytes`, it applies in addition to this limit.
   */
  maxRingBytes?: number | undefined
  /**
   * Milliseconds after which an event is no longer served, and is soon deleted. Default: no limit, as with 0.
   *
   * The event is neither replayed nor returned by `readHistory`. It is deleted about a second later, even on a quiet bus. Other
   * limits may drop it earlier.
   */
  maxAgeMs?: number | undefined
  /** Maximum concurrent subscribers. Default: 4096. Beyond it, `subscribe` throws `subscriber_limit_exceeded`. */
  maxSubscribers?: number | undefined
  /** Maximum live events queued per subscriber. Default: 256. If you set it, an overflow evicts by default: see `onEvicted`. */
  maxQueued?: number | undefined
  /**
   * Maximum size of the live events queued per subscriber, in UTF-8 bytes of JSON. Default: the memory budget, unless `maxQueued` is
   * `Infinity`. An empty queue accepts one event of any size. If you set it, an overflow evicts by default.
   */
  maxQueuedBytes?: number | undefined
  /**
   * Identifies the ID sequence; must match `[A-Za-z0-9_-]{1,64}`. Default: random. Reuse an epoch only if this bus
   * continues its IDs.
   */
  epoch?: string | undefined
  /** The first event's ID is this value plus one. Default: 0. */
  startAfterId?: number | undefined
  /**
   * Receives rejected events, warnings, evictions, resyncs and errors of callbacks. Default: failures are printed, each kind at most
   * once a minute.
   *
   * Each diagnostic arrives after the delivery that caused it. If neither the bus nor its registry has a handler, `console.error`
   * prints errors, rejected events, and evictions of subscribers that did not set `onEvicted`. An exception of the handler is
   * printed in the same way.
   */
  onDiagnostic?: ((diagnostic: Diagnostic) => void) | undefined
}

export const DEFAULT_RING_SIZE = 8000

const BUS_RULES = {
  ringSize: { type: 'number', default: DEFAULT_RING_SIZE, min: 0 },
  maxRingBytes: { type: 'number', default: Infinity },
  maxAgeMs: { type: 'number', default: 0, min: 0 },
  maxSubscribers: { type: 'number', default: 4096 },
  maxQueued: { type: 'number' },
  maxQueuedBytes: { type: 'number', default: Infinity },
  onDiagnostic: { type: 'function' },
  epoch: { type: 'string' },
  schemas: { type: 'object' },
  startAfterId: { type: 'number', default: 0, min: 0, max: Number.MAX_SAFE_INTEGER },
} as const satisfies OptionRules<EventBusOptions & SchemaOptions>

/** Not a rule table: with `readOptions`, `subscribe` takes about three times as long. */
const SUBSCRIBE_OPTIONS: OptionNames<SubscribeOptions> = {
  lastEventId: true,
  epoch: true,
  from: true,
  signal: true,
  maxQueued: true,
  maxQueuedBytes: true,
  onEvicted: true,
  label: true,
  filter: true,
  warnings: true,
  onEphemeral: true,
}

const CLOSE_RULES = { drain: { type: 'boolean', default: true } } as const satisfies OptionRules<CloseOptions>

/** The settings of a bus for its subscribers. The options of a subscriber may replace all but `measured`. */
interface SubscriberDefaults {
  /** Undefined unless the user chose it. */
  readonly maxQueued: number | undefined
  readonly maxQueuedBytes: number
  /** The bus measures every event. Only then can a subscriber cap bytes. */
  readonly measured: boolean
}

export type CheckedBusOptions = ReturnType<typeof checkBusOptions>
export type CheckedSubscribeOptions = ReturnType<typeof checkSubscribeOptions>

export const DEFAULT_MAX_QUEUED = 256
export const MAX_RING_SIZE = 1_000_000
/** About 300 years. A longer age is no limit, so that every backend can compute with it. */
const LONGEST_AGE_MS = 1e13
const ON_EVICTED = /^(end|resume|end-at-gap)$/

/** A plain copy, also of an instance of a class. */
export function copyBusOptions(options: EventBusOptions): EventBusOptions {
  return { ...plainOptions(options, BUS_RULES) }
}

/** For a bus whose epoch and ids are stored with its events: ignores options that say otherwise. Throws like `checkBusOptions`. */
export function checkStoredBusOptions(options: object, overrides?: EventBusOptions) {
  return checkBusOptions({
    ...plainOptions(options, BUS_RULES),
    ...overrides,
    epoch: undefined,
    startAfterId: undefined,
  })
}

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkBusOptions(options: EventBusOptions & SchemaOptions) {
  const checked = readOptions(options, BUS_RULES)
  const { epoch = freshEpoch(), maxRingBytes, maxAgeMs, maxQueuedBytes } = checked
  if (!EPOCH_PATTERN.test(epoch)) throw outOfRange(`epoch must match ${EPOCH_PATTERN}`)
  return {
    epoch,
    ringSize: Math.min(checked.ringSize, MAX_RING_SIZE),
    maxRingBytes,
    maxAgeMs: maxAgeMs === 0 || maxAgeMs > LONGEST_AGE_MS ? Infinity : maxAgeMs,
    maxSubscribers: checked.maxSubscribers,
    maxQueued: checked.maxQueued,
    maxQueuedBytes,
    measured: Math.min(maxRingBytes, maxQueuedBytes) < Infinity,
    startAfterId: checked.startAfterId,
    schemas: checkSchemas(checked.schemas),
    onDiagnostic: bindContext(checked.onDiagnostic),
  }
}

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkSubscribeOptions(options: SubscribeOptions, bus: SubscriberDefaults, busEpoch: string) {
  rejectListener(options, 'handleEvents of resumable-bus/router')
  warnOfMisspelledOptions(options, SUBSCRIBE_OPTIONS)
  warnOfIgnoredStart(options, 'subscribe', ['lastEventId', 'from'], 'Pass lastEventId and epoch instead')
  const lastEventId =
    option(options, 'lastEventId', 'number', undefined, 0, Number.MAX_SAFE_INTEGER) ??
    cursorIdIn(options, SUBSCRIBE_OPTIONS)
  const { from, signal } = options
  checkSignal(signal)
  const maxBytes = option(options, 'maxQueuedBytes', 'number', bus.maxQueuedBytes)
  if (maxBytes < Infinity && !bus.measured) {
    throw outOfRange('maxQueuedBytes requires a bus with maxRingBytes or maxQueuedBytes')
  }
  const maxQueued = option(options, 'maxQueued', 'number') ?? bus.maxQueued
  const onEvicted = option(options, 'onEvicted', 'string')
  if (!ON_EVICTED.test(onEvicted ?? 'end')) throw outOfRange("onEvicted must be 'end' or 'resume'")
  const filter = option(options, 'filter', 'function') as Filter | undefined
  return {
    lastEventId,
    /** How many of the retained events `from` asks for. A cursor takes precedence. */
    last: from === undefined ? undefined : countOf(from, options.lastEventId),
    /** An epoch without a cursor means nothing. */
    epoch: lastEventId === undefined ? busEpoch : option(options, 'epoch', 'string', busEpoch),
    signal,
    maxSize: maxQueued ?? DEFAULT_MAX_QUEUED,
    maxBytes,
    filter,
    /** Where the filter runs. It is not bound, since it may carry an index. */
    filterContext: filter && captureContext(),
    warnings: option(options, 'warnings', 'boolean', true),
    /** Undefined if the user chose neither a policy nor a size. */
    onEvicted: onEvicted ?? (maxQueued === undefined && maxBytes === Infinity ? undefined : 'end'),
    /** A subscriber that chose a policy expects its outcome, so its eviction is not printed. */
    handlesEviction: onEvicted !== undefined,
    onEphemeral: bindContext(option(options, 'onEphemeral', 'function')),
    label: option(options, 'label', 'string'),
  }
}

/** Returns the option `drain`. Throws `TypeError`. */
export function checkCloseOptions(options: CloseOptions): boolean {
  return readOptions(options, CLOSE_RULES).drain
}

function countOf(from: NonNullable<SubscribeOptions['from']>, lastEventId: number | undefined): number {
  if (lastEventId !== undefined) throw wrongType('from', 'omitted when lastEventId is set', from)
  if (from === 'earliest') return Infinity
  if (typeof from === 'string') throw outOfRange("from must be 'earliest' or { last }")
  return check('from.last', check('from', from, 'string or object').last, 'number', 0)
}

/** 64 random bits. */
export function freshEpoch(): string {
  return BigInt(`0x${randomHex(8)}`).toString(36)
}
