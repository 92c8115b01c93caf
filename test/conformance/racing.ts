/** Nodes that publish, trim, page and resume at the same time, and the rules that must hold for what they saw. */

import * as fc from 'fast-check'
import type { LogBus } from '../../src/backends/log/index.ts'
import { type Frame, isControlFrame, readHistory } from '../../src/index.ts'
import { Ledger } from '../support/bus/ledger.ts'

const action = fc.record({
  kind: fc.constantFrom('publish', 'publish', 'trim', 'page', 'resume', 'resume'),
  size: fc.integer({ min: 1, max: 40 }),
})

export type Action = typeof action extends fc.Arbitrary<infer T> ? T : never

/** What one node does: each list is taken in order, and the lists concurrently. */
export const nodePlans = (maxLength: number) =>
  fc.array(fc.array(action, { maxLength, size: 'max' }), { minLength: 3, maxLength: 3 })

/** An event's ID and data. */
type Sighting = [id: number, data: unknown]

/** What one node was acknowledged and served. It can be sent to another process. */
export interface Records {
  readonly acknowledged: Sighting[]
  readonly served: Sighting[]
}

/** The highest ID of any trim that is known to have resolved. */
export interface TrimMark {
  id: number
  /** Called after each trim of this node. */
  onTrim?(id: number): void
}

/** One node. Its methods throw as soon as it sees a duplicate, a silent gap or a trimmed event. */
export class Racer implements Records {
  readonly acknowledged: Sighting[] = []
  readonly served: Sighting[] = []
  readonly #bus: LogBus
  readonly #name: string
  readonly #trimmed: TrimMark
  #published = 0

  constructor(bus: LogBus, name: string, trimmed: TrimMark) {
    this.#bus = bus
    this.#name = name
    this.#trimmed = trimmed
  }

  async run(plans: readonly Action[][]): Promise<void> {
    await Promise.all(plans.map((plan) => this.#take(plan)))
  }

  /** Reads the log from its start to its end, as one subscriber that often falls behind its queue. */
  async follow(): Promise<void> {
    const bus = this.#bus
    const ledger = new Ledger(bus.epoch, 1, { resyncAnywhere: true })
    ledger.opened({ replay: true })
    for await (const frame of bus.subscribe({ lastEventId: 0, maxQueued: 8, onEvicted: 'resume' })) {
      this.#enter(ledger, frame)
    }
    ledger.close(bus.epoch, bus.lastEventId)
  }

  /** Each plan has one client, which keeps its cursor between connections. */
  async #take(plan: readonly Action[]): Promise<void> {
    const client = new Ledger(this.#bus.epoch, 1, { resyncAnywhere: true })
    for (const { kind, size } of plan) {
      if (kind === 'publish') await Promise.all(Array.from({ length: size }, () => this.#publish()))
      else if (kind === 'trim') await this.#trim(size)
      else if (kind === 'page') await this.#page(size)
      else await this.#resume(client, size)
    }
  }

  async #publish(): Promise<void> {
    const data = `${this.#name} ${++this.#published}`
    try {
      const event = await this.#bus.publish({ type: 'said', data })
      this.acknowledged.push([event?.id as number, data])
    } catch (error) {
      // If a reply is lost and its events are trimmed, nobody can know whether they were stored.
      if ((error as { code?: string }).code !== 'backend_unavailable') throw error
    }
  }

  async #trim(size: number): Promise<void> {
    const { lastEventId } = this.#bus
    const toId = size % 4 === 0 ? lastEventId : Math.max(0, lastEventId - size)
    await this.#bus.trim(size % 8 === 0 ? Infinity : toId)
    this.#trimmed.id = Math.max(this.#trimmed.id, toId)
    this.#trimmed.onTrim?.(toId)
  }

  async #page(limit: number): Promise<void> {
    const trimmedId = this.#trimmed.id
    const after =
      limit % 2 ? Math.max(0, Math.min(this.#bus.lastEventId, trimmedId + 5 - (limit % 10))) : undefined
    const page = await readHistory(this.#bus, { after, limit })
    const ids = page.events.map(({ id }) => id)
    const firstId = ids[0] ?? page.lastEventId + 1
    const lastId = ids.at(-1) ?? page.lastEventId
    const isForward = after !== undefined
    const faults = {
      'has a trimmed event': firstId <= trimmedId,
      'has a gap or a duplicate': ids.some((id, at) => id !== firstId + at),
      'ends early': lastId !== page.lastEventId && !(isForward && page.hasMore),
      'is wrong about `truncated`':
        page.truncated !== (firstId > (after ?? 0) + 1 && (isForward || !page.hasMore)),
    }
    for (const [fault, isFound] of Object.entries(faults)) {
      if (isFound)
        throw new Error(
          `a page ${fault}: ${JSON.stringify({ after, limit, trimmedId, ...page, events: ids })}`,
        )
    }
    for (const { id, data } of page.events) this.served.push([id, data])
  }

  async #resume(client: Ledger, count: number): Promise<void> {
    const trimmedId = this.#trimmed.id
    let left = count
    client.opened({ replay: true })
    for await (const frame of this.#bus.subscribe({ ...client.cursor, maxQueued: Infinity })) {
      if (!isControlFrame(frame) && (frame.id as number) <= trimmedId) {
        throw new Error(`event ${frame.id} was replayed after a trim up to ${trimmedId}`)
      }
      this.#enter(client, frame)
      if (frame.type === 'replay_complete' || --left === 0) return
    }
  }

  #enter(ledger: Ledger, frame: Frame): void {
    ledger.enter(frame)
    if (frame.id !== undefined) this.served.push([frame.id, frame.data])
  }
}

/** Throws unless IDs and events correspond one to one, across all nodes. */
export function checkRecords(nodes: readonly Records[]): void {
  const dataOf = new Map<number, unknown>()
  const idOf = new Map<unknown, number>()
  for (const [id, data] of nodes.flatMap(({ acknowledged, served }) => [...acknowledged, ...served])) {
    if ((dataOf.get(id) ?? data) !== data) throw new Error(`ID ${id} is both ${dataOf.get(id)} and ${data}`)
    if ((idOf.get(data) ?? id) !== id) throw new Error(`${data} is stored as ${idOf.get(data)} and ${id}`)
    dataOf.set(id, data)
    idOf.set(data, id)
  }
}

/** Runs one plan on each bus, ends the log, and checks the records. */
export async function race(buses: readonly LogBus[], plans: readonly Action[][][]): Promise<Racer[]> {
  const trimmed = { id: 0 }
  const racers = buses.map((bus, at) => new Racer(bus, `node ${at}`, trimmed))
  const run = async () => {
    await Promise.all(racers.map((racer, at) => racer.run(plans[at] ?? [])))
    await Promise.all(buses.map((bus) => bus.end()))
  }
  await Promise.all([run(), ...racers.map((racer) => racer.follow())])
  checkRecords(racers)
  return racers
}
