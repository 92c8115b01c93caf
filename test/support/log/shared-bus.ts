/** Buses on a shared log, and readers and publishers that keep books. */

import { onTestFinished } from 'vitest'
import type { LogBus, LogBusOptions, LogDiagnostic } from '../../../src/backends/log/index.ts'
import { joinSweep, leaveSweep } from '../../../src/backends/log/read/sweep.ts'
import type { BusEvent, Frame, StateResyncRequired, SubscribeOptions } from '../../../src/index.ts'
import { Ledger } from '../bus/ledger.ts'
import { until } from '../until.ts'

/** Milliseconds a test waits for what must come; nothing is asserted of how long it takes. */
const PATIENCE = 20_000

/** `timeoutMs` for a bus that must time out in an outage and succeed outside it, which a busy machine can delay. */
export const TOLERANT_TIMEOUT_MS = 3000

export interface Node {
  readonly bus: LogBus
  readonly reports: LogDiagnostic[]
  /** Types of what was reported of the backend, in order. */
  readonly changes: string[]
}

/** Opens a bus that records its diagnostics, and closes it after the test. */
export async function openNode(
  open: (options: LogBusOptions) => Promise<LogBus>,
  options: LogBusOptions = {},
): Promise<Node> {
  const reports: LogDiagnostic[] = []
  const bus = await open({ onDiagnostic: (report) => reports.push(report), ...options })
  onTestFinished(() => bus.close({ drain: false }))
  return {
    bus,
    reports,
    get changes() {
      return reports.map(({ type }) => type).filter((type) => type.startsWith('backend_'))
    },
  }
}

/** For a bus with a short `timeoutMs`: on a busy machine, even the request that opens it can take longer. */
export function openNodeWithRetries(...args: Parameters<typeof openNode>): Promise<Node> {
  const open = () => openNode(...args)
  return open().catch(open).catch(open)
}

export const last = (events: readonly BusEvent[]) => events.at(-1) as BusEvent

/** Publishes one after the other, and returns the events. */
export async function publish(bus: LogBus, count: number): Promise<BusEvent[]> {
  const events: BusEvent[] = []
  for (let n = 0; n < count; n++) {
    const event = await bus.publish({ type: 'tick', data: n })
    if (event === undefined) throw new Error('the bus refused a plain event')
    events.push(event)
  }
  return events
}

/** Publishes without waiting in between, and returns the events. */
export async function publishTogether(bus: LogBus, count: number): Promise<BusEvent[]> {
  const publishes = Array.from({ length: count }, (_, n) => bus.publish({ type: 'tick', data: n + 1 }))
  return (await Promise.all(publishes)) as BusEvent[]
}

/** Subscribes, and returns the IDs of the events before `replay_complete`. */
export async function replayedIds(bus: LogBus, options: SubscribeOptions): Promise<number[]> {
  const ids: number[] = []
  for await (const { id, type } of bus.subscribe(options)) {
    if (type === 'replay_complete') break
    if (id !== undefined) ids.push(id)
  }
  return ids
}

/** Reads one subscription to its end. Whatever contradicts the books is kept, and thrown at whoever asks. */
export class Follower {
  readonly events: BusEvent[] = []
  readonly resyncs: StateResyncRequired['data'][] = []
  isOver = false
  /** Resolves when the subscription has ended. */
  readonly over: Promise<void>
  readonly #bus: LogBus
  readonly #ledger: Ledger
  #fault: unknown

  constructor(bus: LogBus, options: SubscribeOptions = {}) {
    const { lastEventId = bus.lastEventId, epoch = bus.epoch } = options
    this.#bus = bus
    this.#ledger = new Ledger(epoch, lastEventId + 1, { resyncAnywhere: true })
    this.#ledger.opened({ replay: options.lastEventId !== undefined })
    this.over = this.#read(bus.subscribe({ maxQueued: Infinity, ...options }))
  }

  get cursor() {
    return this.#ledger.cursor
  }

  /** Reasons of the resyncs. */
  get reasons(): string[] {
    return this.resyncs.map(({ reason }) => reason)
  }

  /** Settles when it has, or was told that it lacks, everything up to this event of the epoch that its node is in. */
  async upTo(event: BusEvent): Promise<this> {
    const isThere = () => {
      if (this.#fault !== undefined) throw this.#fault
      return this.cursor.epoch === this.#bus.epoch && this.cursor.lastEventId >= event.id
    }
    await until(isThere, `event ${event.id}, after ${JSON.stringify(this.cursor)}`, PATIENCE).catch(
      (error) => {
        error.message += ` now ${JSON.stringify(this.cursor)}`
        throw error
      },
    )
    return this
  }

  async #read(frames: AsyncIterable<Frame>): Promise<void> {
    try {
      for await (const frame of frames) {
        this.#ledger.enter(frame)
        if (frame.type === 'state_resync_required') this.resyncs.push((frame as StateResyncRequired).data)
        else if (frame.id !== undefined) this.events.push(frame as BusEvent)
      }
    } catch (fault) {
      this.#fault = fault
    }
    this.isOver = true
  }
}

/** Publishes a hundred at a time, without a pause, until it is told to stop; says what was acknowledged. */
export class Publisher {
  /** Bus options for nodes with publishers. A node that reconnects late is thousands of events behind, and must find them all. */
  static readonly KEEP_ALL = { ringSize: 1_000_000 }

  readonly acknowledged: BusEvent[] = []
  readonly errors: unknown[] = []
  published = 0
  readonly #bus: LogBus
  readonly #name: string
  readonly #burst: number
  #isStopped = false
  readonly #run: Promise<void>

  constructor({ bus }: Node, name: string, burst = 100) {
    this.#bus = bus
    this.#name = name
    this.#burst = burst
    this.#run = this.#publish()
    onTestFinished(() => this.stop())
  }

  /** Settles when so many more were acknowledged. */
  async more(count: number): Promise<void> {
    const goal = this.acknowledged.length + count
    await until(() => this.acknowledged.length >= goal, `${goal} of ${this.#name} to be stored`, PATIENCE)
  }

  /** Settles when what is on its way was acknowledged or refused. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#run
  }

  async #publish(): Promise<void> {
    while (!this.#isStopped) {
      const burst = Array.from({ length: this.#burst }, () =>
        this.#bus.publish({ type: 'said', data: { by: this.#name, n: ++this.published } }).then(
          (event) => {
            if (event !== undefined) this.acknowledged.push(event)
          },
          (error) => {
            this.errors.push(error)
          },
        ),
      )
      await Promise.all(burst)
    }
  }
}

/** What one publisher said, as somebody was given it. */
export function saidBy(name: string, events: readonly BusEvent[]): number[] {
  return events
    .map(({ data }) => data as { by?: string; n?: number } | null)
    .flatMap((data) => (data?.by === name && data.n !== undefined ? [data.n] : []))
}

/** Fills the periodic check with so many others that no bus opened from now on gets its turn, so only hints bring events. */
export function withoutSweep(): void {
  const others = Array.from({ length: 50_000 }, () => ({ onSweep() {} }))
  for (const other of others) joinSweep(other, 1000)
  onTestFinished(() => {
    for (const other of others) leaveSweep(other, 1000)
  })
}
