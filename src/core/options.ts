/* The options of a bus and of its subscribers, checked, with every default filled in. */

import { bindContext, captureContext } from '../util/async-context.ts'
import { check, checkSignal, drains, option, wrongType } from '../util/check.ts'
import { outOfRange } from '../util/errors.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../util/misspelled-options.ts'
import type { CloseOptions, SubscribeOptions } from './bus-like.ts'
import type { Diagnostic } from './diagnostics.ts'
import type { Filter } from './filter-index.ts'

export interface EventBusOptions {
  /** Number of events retained for replay. Default: 8000. Clamped to 1,000,000; 0 disables retention. */
  ringSize?: number | undefined
  /**
   * Maximum total size of retained events, in UTF-8 bytes of JSON. Default: no limit. A single larger event is
   * delivered live and clears the ring buffer.
   */
  maxRingBytes?: number | undefined
  /** Maximum concurrent subscribers. Default: 4096. */
  maxSubscribers?: number | undefined
  /** Maximum live events queued per subscriber. Default: 256. */
  maxQueued?: number | undefined
  /** Maximum bytes queued per subscriber. Default: no limit. An empty queue accepts one event of any size. */
  maxQueuedBytes?: number | undefined
  /**
   * Identifies the ID sequence; must match `[A-Za-z0-9_-]{1,64}`. Default: random. Reuse an epoch only if this bus
   * continues its IDs.
   */
  epoch?: string | undefined
  /** The first event's ID is this value plus one. Default: 0. */
  startAfterId?: number | undefined
  /** Receives each diagnostic after the fan-out that caused it. Exceptions are ignored. */
  onDiagnostic?: ((diagnostic: Diagnostic) => void) | undefined
}

const BUS_OPTIONS: OptionNames<EventBusOptions> = {
  ringSize: true,
  maxRingBytes: true,
  maxSubscribers: true,
  maxQueued: true,
  maxQueuedBytes: true,
  onDiagnostic: true,
  epoch: true,
  startAfterId: true,
}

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

const CLOSE_OPTIONS: OptionNames<CloseOptions> = { drain: true }

/** The settings of a bus for its subscribers. The options of a subscriber may replace all but `measured`. */
export interface SubscriberDefaults {
  readonly epoch: string
  readonly maxQueued: number
  readonly maxQueuedBytes: number
  /** The bus measures every event. Only then can a subscriber cap bytes. */
  readonly measured: boolean
}

export type CheckedBusOptions = ReturnType<typeof checkBusOptions>
export type CheckedSubscribeOptions = ReturnType<typeof checkSubscribeOptions>

const MAX_RING_SIZE = 1_000_000
const VALID_EPOCH = /^[\w-]{1,64}$/
const ON_EVICTED = /^(end|resume|end-at-gap)$/

/** For a bus whose epoch and ids are stored with its events: ignores options that say otherwise. Throws like `checkBusOptions`. */
export function checkStoredBusOptions(options: object) {
  return checkBusOptions({ ...options, epoch: undefined, startAfterId: undefined })
}

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkBusOptions(options: EventBusOptions) {
  warnOfMisspelledOptions(options, BUS_OPTIONS)
  const epoch = option(options, 'epoch', 'string') ?? freshEpoch()
  if (!VALID_EPOCH.test(epoch)) throw outOfRange(`epoch must match ${VALID_EPOCH}`)
  const maxRingBytes = option(options, 'maxRingBytes', 'number', Infinity)
  const maxQueuedBytes = option(options, 'maxQueuedBytes', 'number', Infinity)
  return {
    epoch,
    ringSize: Math.min(option(options, 'ringSize', 'number', 8000, 0), MAX_RING_SIZE),
    maxRingBytes,
    maxSubscribers: option(options, 'maxSubscribers', 'number', 4096),
    maxQueued: option(options, 'maxQueued', 'number', 256),
    maxQueuedBytes,
    measured: Math.min(maxRingBytes, maxQueuedBytes) < Infinity,
    startAfterId: option(options, 'startAfterId', 'number', 0, 0, Number.MAX_SAFE_INTEGER),
    onDiagnostic: bindContext(option(options, 'onDiagnostic', 'function')),
  }
}

/** Throws `TypeError` or `RangeError` naming the option. */
export function checkSubscribeOptions(options: SubscribeOptions, bus: SubscriberDefaults) {
  warnOfMisspelledOptions(options, SUBSCRIBE_OPTIONS)
  const lastEventId = option(options, 'lastEventId', 'number', undefined, 0, Number.MAX_SAFE_INTEGER)
  const { from, signal } = options
  checkSignal(signal)
  const maxBytes = option(options, 'maxQueuedBytes', 'number', bus.maxQueuedBytes)
  if (maxBytes < Infinity && !bus.measured) {
    throw outOfRange('maxQueuedBytes requires a bus with maxRingBytes or maxQueuedBytes')
  }
  const onEvicted = option(options, 'onEvicted', 'string', 'end')
  if (!ON_EVICTED.test(onEvicted)) throw outOfRange("onEvicted must be 'end' or 'resume'")
  const filter = option(options, 'filter', 'function') as Filter | undefined
  return {
    lastEventId,
    /** How many of the retained events `from` asks for. */
    last: from === undefined ? undefined : countOf(from, lastEventId),
    /** An epoch without a cursor means nothing. */
    epoch: lastEventId === undefined ? bus.epoch : option(options, 'epoch', 'string', bus.epoch),
    signal,
    maxSize: option(options, 'maxQueued', 'number', bus.maxQueued),
    maxBytes,
    filter,
    /** Where the filter runs. It is not bound, since it may carry an index. */
    filterContext: filter && captureContext(),
    warnings: option(options, 'warnings', 'boolean', true),
    onEvicted,
    onEphemeral: bindContext(option(options, 'onEphemeral', 'function')),
    label: option(options, 'label', 'string'),
  }
}

/** Returns the option `drain`. Throws `TypeError`. */
export function checkCloseOptions(options: CloseOptions): boolean {
  warnOfMisspelledOptions(options, CLOSE_OPTIONS)
  return drains(options)
}

function countOf(from: NonNullable<SubscribeOptions['from']>, lastEventId: number | undefined): number {
  if (lastEventId !== undefined) throw wrongType('from', 'omitted when lastEventId is set', from)
  if (from === 'earliest') return Infinity
  if (typeof from === 'string') throw outOfRange("from must be 'earliest' or { last }")
  return check('from.last', check('from', from, 'string or object').last, 'number', 0)
}

/** 64 random bits. Not `randomUUID`, which pages on plain http do not have. */
export function freshEpoch(): string {
  return (crypto.getRandomValues(new BigUint64Array(1))[0] as bigint).toString(36)
}
