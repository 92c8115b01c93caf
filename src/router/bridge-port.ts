/* A bus at the other end of a `MessagePort`: worker threads, workers, iframes. */

import { type BusHooks, hooksOf } from '../core/bus-hooks.ts'
import type { BusEvent, BusLike, Subscription } from '../index.ts'
import { check, checkBus, wrongType } from '../util/check.ts'
import { dispose } from '../util/dispose.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { listen, onEnd } from './listen.ts'
import { type EventPattern, parseEventPattern } from './match-events.ts'
import type { PatternSegment } from './pattern.ts'
import { PatternTree } from './pattern-tree.ts'

/** A request from the other side. */
export interface PortRequest extends EventPattern {
  readonly op: 'subscribe' | 'unsubscribe'
  /** The other side's name for the subscription. Subscribing under the same name again replaces its patterns. */
  readonly id: string | number
}

/** A message to the other side: one for each of its subscriptions that an event matches. */
export interface PortMessage {
  readonly subscription: string | number
  readonly id: number
  readonly system: string | undefined
  readonly type: string
  readonly path: string | undefined
  readonly data?: unknown
}

/** A `MessagePort` of a browser or of Node, or an object of its shape. */
export interface PortLike {
  postMessage(message: unknown): void
  addEventListener?(type: string, listener: never): void
  removeEventListener?(type: string, listener: never): void
  on?(type: string, listener: never): unknown
  off?(type: string, listener: never): unknown
  start?(): void
}

export interface BridgeOptions {
  /** Names the port in the bus's `stats()`. */
  readonly label?: string | undefined
}

const BRIDGE_RULES = { label: { type: 'string' } } as const satisfies OptionRules<BridgeOptions>

export interface PortBridge {
  /** Whether forwarding has stopped because the bridge, port or bus has ended. */
  readonly closed: boolean
  /** Frees everything on this side. The port stays open. */
  close(): void
  [Symbol.dispose](): void
}

/**
 * Posts to a port the events that its other side subscribes to, from then on; nothing is replayed.
 *
 * The bridge is one subscriber of the bus, however many subscriptions the other side has. It posts within `publish` and
 * queues nothing, so it is never evicted. It ends with `close()`, with the bus, and with the port's `close` event, or the
 * `exit` event of a worker given as the port. Browsers that have no `close` event of ports need `close()`.
 *
 * Messages wait in the port until the other side reads them. This side can neither see nor bound that: close the port of a
 * side that is stuck.
 *
 * Data that cannot be cloned is not posted, and reported as `event_not_serialisable`. A request with an invalid pattern, or with
 * an `id` that is neither a string nor an integer, changes nothing and is reported as `callback_error`. Throws `TypeError`
 * for a wrong port, and the bus's error at `maxSubscribers`.
 */
export function bridgePort(bus: BusLike, port: PortLike, options: BridgeOptions = {}): PortBridge {
  checkBus(bus)
  const { postMessage, addEventListener, on } = check('port', port, 'object')
  if (typeof postMessage !== 'function' || typeof (addEventListener ?? on) !== 'function') {
    throw wrongType('port', 'a MessagePort', port)
  }
  return new Bridge(bus, port, readOptions(options, BRIDGE_RULES).label)
}

class Bridge implements PortBridge {
  readonly #port: PortLike
  readonly #hooks: BusHooks
  /** Calls back with the events of the bus; see `listen`. */
  readonly #subscription: Subscription
  /** The patterns of each subscription of the other side, by its name. */
  readonly #patterns = new Map<unknown, readonly PatternSegment[]>()
  /** Finds the names of the subscriptions that match an event. */
  readonly #names = new PatternTree<unknown>()

  readonly close = (): void => {
    this.#listen('removeEventListener', 'off')
    void this.#subscription.return()
  }

  readonly #listeners = [
    ['message', (message: unknown) => this.#receive(message)],
    ['close', this.close],
    ['exit', this.close],
  ] as const

  constructor(bus: BusLike, port: PortLike, label: string | undefined) {
    this.#port = port
    this.#hooks = hooksOf(bus)
    this.#subscription = listen(bus, parseEventPattern({}), (event) => this.#post(event), label)
    this.#listen('addEventListener', 'on')
    port.start?.()
    onEnd(this.#subscription, this.close)
  }

  get closed(): boolean {
    return this.#subscription.closed
  }

  [dispose](): void {
    this.close()
  }

  /** Adds or removes the listeners, by the method that this port has for it: of the web, or of Node. */
  #listen(web: 'addEventListener' | 'removeEventListener', node: 'on' | 'off'): void {
    const method = this.#port.addEventListener ? web : node
    for (const [type, listener] of this.#listeners) this.#port[method]?.(type, listener as never)
  }

  #post(event: BusEvent): void {
    const { id, system, type, path, data } = event
    try {
      for (const subscription of this.#names.find(event)) {
        const message = { subscription, id, system, type, path, ...(data !== undefined && { data }) }
        this.#port.postMessage(message)
      }
    } catch {
      this.#hooks.report({ type: 'event_not_serialisable', id, eventType: type })
    }
  }

  #receive(message: unknown): void {
    // The web's listeners get an event around the message, those of Node the message itself.
    const request = this.#port.addEventListener ? (message as MessageEvent).data : message
    try {
      const { op, id, ...patterns } = (request ?? {}) as PortRequest
      if (op !== 'subscribe' && op !== 'unsubscribe') return
      // Not an object: posting copies it, so the other side could never name it again.
      check('id', id, 'string or number', -Infinity)
      this.#subscribe(id, op === 'subscribe' ? parseEventPattern(patterns) : undefined)
    } catch (error) {
      this.#hooks.report({ type: 'callback_error', error })
    }
  }

  /** Gives a subscription of the other side its pattern, or ends it. */
  #subscribe(name: unknown, pattern: readonly PatternSegment[] | undefined): void {
    const before = this.#patterns.get(name)
    if (before) this.#names.delete(before, name)
    this.#patterns.delete(name)
    if (!pattern) return
    this.#patterns.set(name, pattern)
    this.#names.add(pattern, name)
  }
}
