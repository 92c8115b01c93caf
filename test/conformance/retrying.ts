/** Publisher processes that are killed and disconnected while they retry overlapping idempotency keys. */

import { expect } from 'vitest'
import type { LogBus } from '../../src/backends/log/index.ts'
import type { BusEvent } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { Follower } from '../support/log/shared-bus.ts'
import { drawFrom } from '../support/network/chaos-plan.ts'
import { tripwireProxy } from '../support/network/tripwire-proxy.ts'
import { Program } from '../support/programs.ts'
import { until, within } from '../support/until.ts'
import type { Job, Library, Payment, Report } from './programs/retrier.ts'

export const BURSTS = [1, 10]
export const paymentOf = ({ data }: BusEvent) => data as Payment

let processes = 0

/** One publisher, across the restarts of its process. */
export class Retrier {
  readonly acknowledgments: { key: string; event: BusEvent }[] = []
  readonly counts = { ready: 0, retry: 0, done: 0 }
  /** The current process, and the name that it puts in its events. */
  program!: Program
  name = ''
  readonly #args: string[]

  constructor(library: Library, address: string) {
    this.#args = [library, address]
  }

  async start(): Promise<void> {
    const name = `process ${++processes}`
    this.name = name
    this.program = await Program.start('conformance/programs/retrier.ts', ...this.#args, name)
    this.program.onMessage((message) => {
      const report = message as Report
      if (typeof report === 'object') this.acknowledgments.push(report)
      else if (this.name === name) this.counts[report]++
    })
    await this.reaches('ready')
  }

  /** Waits for the process to die of SIGKILL, and starts another. */
  async restart(): Promise<void> {
    expect(await this.program.over).toBe('SIGKILL')
    await this.start()
  }

  reaches(what: keyof Retrier['counts'], count = this.counts[what] + 1): Promise<void> {
    return until(() => this.counts[what] >= count, `${this.name} to report ${what}`, 30_000)
  }

  run(job: Job): Promise<void> {
    this.program.send(job)
    return this.reaches('done')
  }
}

/** The log has each key once, and every publisher was given that event for it, every time. */
export function expectOnce(
  keys: readonly string[],
  log: readonly BusEvent[],
  retriers: readonly Retrier[],
): void {
  expect(log.map((event) => paymentOf(event).key).sort()).toEqual([...keys].sort())
  expect(log.map(({ id }) => id)).toEqual(range(1, keys.length))
  const events = new Map(log.map((event) => [paymentOf(event).key, event]))
  for (const { acknowledgments } of retriers) {
    expect(new Set(acknowledgments.map(({ key }) => key))).toEqual(new Set(keys))
    for (const { key, event } of acknowledgments) expect(event).toEqual(events.get(key))
  }
}

/** After a drop, the bus repeats its request. After a timeout, its caller does, and after a kill, another process. */
const FAULTS = ['drop', 'timeout', 'kill'] as const
const MOMENTS = ['before the request', 'before the reply', 'in a race'] as const
const ROUNDS = BURSTS.flatMap((burst) =>
  MOMENTS.flatMap((moment) => FAULTS.map((fault) => ({ burst, moment, fault }))),
)

/** Causes every fault at every moment. `observer` is a direct connection to the bus `payments` at `url`. */
export async function retryThroughFaults(observer: LogBus, url: string, libraries: Library[]): Promise<void> {
  const draw = drawFrom(1)
  const { events, resyncs } = new Follower(observer)
  const allKeys = ['first']
  const nodes = await Promise.all(
    libraries.map(async (library) => {
      const proxy = await tripwireProxy(Number(new URL(url).port))
      const retrier = new Retrier(library, Object.assign(new URL(url), { port: proxy.port }).href)
      await retrier.start()
      // Redis applies a request only once it has the script.
      await retrier.run({ keys: allKeys, burst: 1 })
      return { proxy, retrier }
    }),
  )
  const retriers = nodes.map(({ retrier }) => retrier)

  for (const [round, { burst, moment, fault }] of ROUNDS.entries()) {
    const { proxy, retrier: victim } = nodes[draw(nodes.length)] as (typeof nodes)[number]
    const prefix = `round-${round}-`
    const keys = range(1, 20).map((n) => prefix + n)
    const storedCount = allKeys.length
    allKeys.push(...keys)
    const startRivals = () =>
      retriers
        .filter((retrier) => retrier !== victim)
        .map((rival) =>
          rival.run({ keys: draw(2) ? keys : [...keys].reverse(), burst: draw(2) ? 1 : 2 + draw(19) }),
        )

    const { done, retry } = victim.counts
    const acknowledgedCount = victim.acknowledgments.length
    const tripped = proxy.lose(moment === 'before the request' ? 'requests' : 'replies', prefix)
    victim.program.send({ keys, burst })
    let rivals = moment === 'in a race' ? startRivals() : undefined
    await within(tripped, `the request of round ${round}`)
    if (moment === 'before the reply') {
      await until(() => events.length > storedCount, 'the request to be applied')
      expect(events[storedCount]?.data).toMatchObject({ by: victim.name })
    } else if (moment === 'before the request') {
      await observer.catchUp()
      expect(observer.lastEventId).toBe(storedCount)
    }
    if (fault === 'timeout') await victim.reaches('retry', retry + 1)
    expect(victim.acknowledgments).toHaveLength(acknowledgedCount)

    if (fault === 'kill') victim.program.kill()
    proxy.drop()
    rivals ??= startRivals()
    if (fault === 'kill') {
      await victim.restart()
      victim.program.send({ keys, burst })
    }
    await Promise.all([victim.reaches('done', done + 1), ...rivals])
  }

  await Promise.all(retriers.map((retrier) => retrier.run({ keys: allKeys, burst: 50 })))
  await observer.catchUp()
  await until(() => events.length === observer.lastEventId)
  expect(resyncs).toEqual([])
  expectOnce(allKeys, events, retriers)
}
