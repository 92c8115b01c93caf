/** The options of a bus and of its subscribers, checked, with every default filled in. */

import { check, checkSignal, drains, option, wrongType } from '../internal/check.ts'
import { type OptionNames, warnOfMisspelledOptions } from '../internal/misspelled-options.ts'
import type { CloseOptions, SubscribeOptions } from './bus-like.ts'
import type { Diagnostic } from './diagnostics.ts'
import type { Filter } from './filter-index.ts'

export interface EventBusOptions {
  /** Events retained for replay, default 8000; more than 1,000,000 is lowered to that; 0 keeps none. */
  ringSize?: number | undefined
  /** The most UTF-8 bytes that their JSON may have, default no limit. A larger event is delivered live and empties the ring. */
  maxRingBytes?: number | undefined
  /** Subscribers at a time, default 4096. */
  maxSubscribers?: number | undefined
  /** The most live events that may wait for a subscriber; default 256. */
  maxQueued?: number | undefined
  /** The most bytes that they may have, default no limit. One larger event still fits an empty queue. */
  maxQueuedBytes?: number | undefined
  /** `[A-Za-z0-9_-]{1,64}`, default fresh and random. Give an old one only to a bus that continues its ids. */
  epoch?: string | undefined
  /** The first event gets the id after this one; default 0. */
  startAfterId?: number | undefined
  /** Called with what happened, after the fan-out that caused it. What it throws is swallowed. */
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
}

const CLOSE_OPTIONS: OptionNames<CloseOptions> = { drain: true }

/** The settings of a bus for its subscribers. The options of a subscriber may replace all but `maxSubscribers` and `measured`. */
export interface SubscriberDefaults {
  readonly epoch: string
  readonly maxSubscribers: number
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
  if (!VALID_EPOCH.test(epoch)) throw new RangeError(`epoch must match ${VALID_EPOCH}`)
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
    onDiagnostic: option(options, 'onDiagnostic', 'function'),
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
    throw new RangeError('maxQueuedBytes requires a bus with maxRingBytes or maxQueuedBytes')
  }
  const onEvicted = option(options, 'onEvicted', 'string', 'end')
  if (!ON_EVICTED.test(onEvicted)) throw new RangeError("onEvicted must be 'end' or 'resume'")
  return {
    lastEventId,
    /** How many of the retained events `from` asks for. */
    last: from === undefined ? undefined : countOf(from, lastEventId),
    /** An epoch without a cursor means nothing. */
    epoch: lastEventId === undefined ? bus.epoch : option(options, 'epoch', 'string', bus.epoch),
    signal,
    maxSubscribers: bus.maxSubscribers,
    maxSize: option(options, 'maxQueued', 'number', bus.maxQueued),
    maxBytes,
    filter: option(options, 'filter', 'function') as Filter | undefined,
    warnings: option(options, 'warnings', 'boolean', true),
    onEvicted,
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
  if (typeof from === 'string') throw new RangeError("from must be 'earliest' or { last }")
  return check('from.last', check('from', from, 'string or object').last, 'number', 0)
}

/** 64 random bits. Not `randomUUID`, which pages on plain http do not have. */
export function freshEpoch(): string {
  return (crypto.getRandomValues(new BigUint64Array(1))[0] as bigint).toString(36)
}
