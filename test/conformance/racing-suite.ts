import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import type { LogBus } from '../../src/backends/log/index.ts'
import { range } from '../support/bus/frames.ts'
import { Program } from '../support/programs.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { until } from '../support/until.ts'
import { checkRecords, nodePlans, type Records, race } from './racing.ts'

interface Server {
  readonly url: string
  /** Returns a function that opens buses, on connections that no other such function shares. */
  connect(): (key: string) => Promise<LogBus>
}

interface Message {
  isReady?: true
  trimmedId?: number
  isDone?: true
  records?: Records
  error?: string
}

/** Without faults, every publish is acknowledged, each under an ID of its own. */
function expectAllAcknowledged(nodes: readonly Records[], lastEventId: number): void {
  const ids = nodes.flatMap(({ acknowledged }) => acknowledged.map(([id]) => id))
  expect(ids.sort((a, b) => a - b)).toEqual(range(1, lastEventId))
}

/** The rules of racing.ts, on a real server. */
export function racing(start: () => Promise<Server>, { allowsProcesses = true } = {}): void {
  it('two nodes that race see no duplicate, no silent gap and no trimmed event', {
    timeout: 2 * PROPERTY_TIMEOUT,
  }, async () => {
    const server = await start()
    const nodes = [server.connect(), server.connect()]
    let logs = 0
    // They keep the connections open between the runs.
    for (const open of nodes) await open('idle')
    await fc.assert(
      fc.asyncProperty(fc.tuple(nodePlans(10), nodePlans(10)), async (plans) => {
        const key = `race ${++logs}`
        const buses = await Promise.all(nodes.map((open) => open(key)))
        try {
          expectAllAcknowledged(await race(buses, plans), buses[0]?.lastEventId as number)
        } finally {
          await Promise.all(buses.map((bus) => bus.close({ drain: false })))
        }
      }),
      runs(20),
    )
  })

  if (!allowsProcesses) return

  it('nor do two processes', { timeout: 2 * PROPERTY_TIMEOUT }, async () => {
    const server = await start()
    const bus = await server.connect()('processes')
    const programs: Program[] = []
    const states: Message[] = []
    for (const name of ['a', 'b']) {
      const program = await Program.start('conformance/programs/racer.ts', server.url, 'processes', name)
      const state: Message = {}
      program.onMessage((message) => {
        Object.assign(state, message)
        const { trimmedId } = message as Message
        if (trimmedId) programs.find((other) => other !== program)?.send({ trimmedId })
      })
      programs.push(program)
      states.push(state)
    }
    const allHave = (field: keyof Message) =>
      until(
        () => {
          for (const { error } of states) if (error) throw new Error(error)
          return states.every((state) => state[field])
        },
        field,
        PROPERTY_TIMEOUT,
      )

    await allHave('isReady')
    const plans = await fc.sample(nodePlans(200), {
      seed: runs(2).seed,
      numRuns: 2,
      plugins: [fc.unbiased()],
    })
    for (const [at, program] of programs.entries()) program.send({ plans: plans[at] })
    await allHave('isDone')
    await bus.end()
    await allHave('records')

    const records = states.map(({ records }) => records as Records)
    checkRecords(records)
    expectAllAcknowledged(records, bus.lastEventId)
    for (const { trimmedId } of states) expect(trimmedId).toBeGreaterThan(0)
  })
}
