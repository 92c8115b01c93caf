/* Replicas of a stored handler with different patterns and links, through deploys, rollbacks, crashes and an operator's commands. */

import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { handleEvents, storedHandler } from '../../../src/extensions/router/index.ts'
import type { BusEvent } from '../../../src/index.ts'
import { sleep } from '../../../src/util/timer.ts'
import type { MemoryServer } from '../../support/log/memory-log.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { pass, quickServer, type Replica, replicaOn, settled, useFakeClock } from './stored-replicas.ts'

useFakeClock()

const TYPES = ['a', 'b', 'c']
const RELEASES = [['a'], ['a', 'b'], ['a', 'b', 'c'], ['b', 'c']]
/** A call may repeat if it ended this soon before its replica crashed. It covers five round trips on the slowest link. */
const RECORDED_MS = 4000

const FAILURE = new Error('bounced')
/** The report of an old replica that has missed its turn. It excuses no loss. */
const DROPPED = /a later release/

const order = fc.record({
  type: fc.constantFrom(...TYPES),
  failures: fc.constantFrom(0, 0, 0, 0, 1, 2),
  ms: fc.constantFrom(0, 0, 0, 300, 3000),
})
const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constant('publish' as const),
      orders: fc.array(order, { minLength: 1, maxLength: 5 }),
    }),
  },
  {
    weight: 4,
    arbitrary: fc.record({ kind: fc.constant('wait' as const), ms: fc.constantFrom(100, 1000, 5000) }),
  },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constantFrom('deploy' as const, 'deploy' as const, 'crash' as const),
      index: fc.nat(1),
      types: fc.constantFrom(...RELEASES),
      oneWayMs: fc.constantFrom(0, 100, 400),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constantFrom('skip' as const, 'seek' as const), back: fc.nat(6) }),
  },
)
const scenario = fc.record({
  concurrency: fc.constantFrom(1, 3),
  first: fc.constantFrom(...RELEASES),
  steps: fc.array(step, { minLength: 8, maxLength: 25, size: 'max' }),
})

type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never

interface Process extends Replica {
  close(): Promise<void>
  diedAt?: number
}

interface Tracked {
  /** No release has dropped its type on purpose since it was published. */
  isOwed: boolean
  /** A pattern that had started by then matches it, or it was still in the backlog. */
  isAllowed: boolean
  readonly type: string
  calls: number
  success?: { readonly by: Process; readonly at: number } | undefined
  /** The successes that a seek allows beyond the first. */
  replays: number
}

class Model {
  readonly faults: string[] = []
  readonly #server: MemoryServer
  readonly #concurrency: number
  readonly #processes: Process[] = []
  readonly #events = new Map<number, Tracked>()
  readonly #released = new Set<string[]>()
  /** The types that a release has added, and that no later new pattern lacks. */
  readonly #owedTypes = new Set<string>()
  #operator!: Replica
  #lastTypes: string[] | undefined

  constructor(server: MemoryServer, concurrency: number) {
    this.#server = server
    this.#concurrency = concurrency
  }

  async begin(types: string[]): Promise<void> {
    this.#operator = await replicaOn(this.#server)
    for (const index of [0, 1]) await this.#start(index, types, 0)
    await pass(0)
  }

  async take(step: Step): Promise<void> {
    const { bus } = this.#operator
    if (step.kind === 'publish') {
      for (const { type, ...data } of step.orders) {
        const isAllowed = [...this.#released].some((types) => types.includes(type))
        this.#events.set(this.#events.size + 1, {
          type,
          isOwed: this.#owedTypes.has(type),
          isAllowed,
          calls: 0,
          replays: 0,
        })
        void bus.publish({ type, data })
      }
    } else if (step.kind === 'wait') await pass(step.ms)
    else if ('back' in step) await this.#steer(step.kind, step.back)
    else {
      const old = this.#processes[step.index] as Process
      if (step.kind === 'deploy') void old.close().then(() => old.bus.close())
      else {
        // A start that never reached the log cannot count.
        await pass(RECORDED_MS)
        old.diedAt = performance.now()
        old.cut()
        void old.bus.close()
      }
      await this.#start(step.index, step.types, step.oneWayMs)
    }
    await pass(0)
  }

  /** Deploys the release that has every type, and returns the IDs of the events that it owes and never gets. */
  async end(): Promise<number[]> {
    await pass(RECORDED_MS)
    for (const index of [0, 1])
      await this.take({ kind: 'deploy', index, types: RELEASES[2] as string[], oneWayMs: 0 })
    const lost = () => [...this.#events].filter(([, { isOwed, success }]) => isOwed && !success)
    await pass(15_000, 500)
    for (let second = 0; second < 600 && lost().length > 0; second++) await pass(1000, 500)
    for (const { bus } of [...this.#processes, this.#operator]) void bus.close()
    await pass(15_000, 1000)
    return lost().map(([id]) => id)
  }

  async #start(index: number, types: string[], oneWayMs: number): Promise<void> {
    const replica = await replicaOn(this.#server, { oneWayMs })
    // The order in which the starts of two patterns reach the log decides which one replaces the other.
    // And if two replicas add a third pattern at once, both can take an event that was left for another.
    if (types !== this.#lastTypes || this.#released.size > 2) await pass(RECORDED_MS)
    this.#lastTypes = types
    const status = await settled(storedHandler(this.#operator.bus, 'mails').status())
    const passedId = Math.max(0, ...(status?.patterns ?? []).map(({ passedId }) => passedId))
    for (const [id, event] of this.#events) {
      event.isAllowed ||= id > passedId && types.includes(event.type)
      if (!this.#released.has(types) && !types.includes(event.type)) event.isOwed = false
    }
    if (!this.#released.has(types)) this.#owedTypes.clear()
    const onError = (error: unknown) =>
      error === FAILURE || DROPPED.test(`${error}`) || process.diedAt || this.faults.push(`${error}`)
    const options = {
      type: `(${types.join('|')})`,
      storeAs: 'mails',
      lastEventId: 0,
      concurrency: this.#concurrency,
      onError,
    }
    const { close } = handleEvents(replica.bus, options, (event) => this.#handle(process, event))
    const process: Process = { ...replica, close }
    this.#processes[index] = process
    this.#released.add(types)
    for (const type of types) this.#owedTypes.add(type)
  }

  async #handle(process: Process, { id, data }: BusEvent): Promise<void> {
    if (process.diedAt) return
    const { failures, ms } = data as { failures: number; ms: number }
    const event = this.#events.get(id) as Tracked
    const { by, at = 0 } = event.success ?? {}
    if (!event.isAllowed) this.faults.push(`${id} is older than its pattern`)
    if (by && (by.diedAt ?? Infinity) - at > RECORDED_MS && event.replays-- <= 0)
      this.faults.push(`${id} was repeated`)
    event.success = undefined
    const calls = ++event.calls
    if (ms > 0) await sleep(ms)
    if (calls <= failures) throw FAILURE
    if (!process.diedAt) event.success = { by: process, at: performance.now() }
  }

  async #steer(kind: 'skip' | 'seek', back: number): Promise<void> {
    const mails = storedHandler(this.#operator.bus, 'mails')
    // Lets the starts of slow replicas arrive first.
    await pass(RECORDED_MS)
    const id = Math.max(this.#events.size - back, 0)
    if (kind === 'skip') {
      const pending = (await settled(mails.status()))?.pending[0]
      if (pending && (await settled(mails.skip(pending.id))))
        (this.#events.get(pending.id) as Tracked).isOwed = false
      return
    }
    for (const [other, event] of this.#events) {
      if (other <= id) event.isOwed = false
      else Object.assign(event, { isAllowed: true, replays: Math.max(event.replays, 0) + 1 })
    }
    await settled(mails.seek(id))
  }
}

test(
  'no deploy, rollback or command loses an event, reaches into the past, or repeats a finished call',
  { timeout: 3 * PROPERTY_TIMEOUT },
  () =>
    fc.assert(
      fc.asyncProperty(scenario, async ({ concurrency, first, steps }) => {
        const model = new Model(quickServer(), concurrency)
        await model.begin(first)
        for (const step of steps) await model.take(step)
        expect({ lost: await model.end(), faults: model.faults }).toEqual({ lost: [], faults: [] })
      }),
      runs(150),
    ),
)

test('a call that finishes during a slow read is recorded before the claim is released', async () => {
  const order = (type: string, failures = 0, ms = 0) => ({ type, failures, ms })
  const [a, all, others] = [0, 2, 3].map((at) => RELEASES[at] as string[]) as [string[], string[], string[]]
  const model = new Model(quickServer(), 3)
  await model.begin(others)
  for (const step of [
    { kind: 'wait', ms: 100 },
    { kind: 'publish', orders: [order('c', 2), order('c', 0, 300), order('c', 2), order('c', 2, 3000)] },
    { kind: 'deploy', index: 0, types: a, oneWayMs: 400 },
    { kind: 'publish', orders: [order('a', 0, 300)] },
    { kind: 'wait', ms: 5000 },
    { kind: 'publish', orders: [order('b')] },
    { kind: 'deploy', index: 1, types: all, oneWayMs: 0 },
  ])
    await model.take(step as Step)
  expect({ lost: await model.end(), faults: model.faults }).toEqual({ lost: [], faults: [] })
})
