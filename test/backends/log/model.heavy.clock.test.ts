/** `createLogBus` and what is built on it, against a driver that delays, repeats, reorders and fails requests, and loses its tail. */

import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createLogBus, type LogBus } from '../../../src/backends/log/index.ts'
import { createProjection } from '../../../src/extensions/state/index.ts'
import type { BusEvent, StateResyncRequired } from '../../../src/index.ts'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { scripted } from '../../support/fetch/answers.ts'
import { command, keyed, MARK } from '../../support/fetch/requests.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { networkPlans, runUntil, unreliableNetwork } from '../../support/network/unreliable-network.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())
vi.setConfig({ testTimeout: 4 * PROPERTY_TIMEOUT })

const pauses = fc.constantFrom(0, 0, 1, 3, 50, 400, 1200)
const stepsOf = <Action extends string>(...actions: Action[]) =>
  fc.array(
    fc.record({ action: fc.constantFrom(...actions), node: fc.nat(2), count: fc.nat(5), ms: pauses }),
    { maxLength: 30, size: 'max' },
  )
const dataOf = ({ json }: { json: string }) => JSON.parse(json).data

/** Restores a backup that lacks the last events, as a failover does. */
class Backups {
  readonly #copies: MemoryServer['stored'][] = []
  readonly #server: MemoryServer

  constructor(server: MemoryServer) {
    this.#server = server
  }

  take() {
    this.#copies.push(structuredClone(this.#server.stored))
  }

  restore(age: number) {
    this.#server.kill()
    this.#copies.length = Math.max(1, this.#copies.length - age)
    this.#server.stored = structuredClone(this.#copies.at(-1))
    this.#server.up()
  }
}

/** A client that keeps its cursor across buses and errors. It forgets its events only when a resync tells it to. */
class Client {
  values: unknown[] = []
  readonly faults: string[] = []
  #cursor: { lastEventId: number; epoch: string }
  #connection = new AbortController()

  constructor(bus: LogBus) {
    this.#cursor = { lastEventId: 0, epoch: bus.epoch }
    this.connect(bus)
  }

  connect(bus: LogBus) {
    this.#connection.abort()
    this.#connection = new AbortController()
    const { signal } = this.#connection
    this.#read(bus, signal).catch(() => signal.aborted || this.connect(bus))
  }

  async #read(bus: LogBus, signal: AbortSignal) {
    for await (const frame of bus.subscribe({ ...this.#cursor, signal, onEvicted: 'resume' })) {
      if (signal.aborted) return
      if (frame.type === 'state_resync_required') {
        const { epoch, earliestAvailableId } = (frame as StateResyncRequired).data
        this.#cursor = { lastEventId: earliestAvailableId - 1, epoch }
        this.values = this.values.slice(0, earliestAvailableId - 1)
      } else if (frame.id !== undefined) {
        if (frame.id !== ++this.#cursor.lastEventId) this.faults.push(`${frame.id} is out of sequence`)
        this.values.push(frame.data)
      }
    }
  }
}

test('readers and stored states agree with the log, which has no event twice', () =>
  fc.assert(
    fc.asyncProperty(
      networkPlans,
      stepsOf('publish', 'publish', 'publish', 'move', 'reopen', 'outage', 'lose tail'),
      async (plan, steps) => {
        const network = unreliableNetwork(plan)
        const logged = () => server.stored?.entries.map(dataOf) ?? []
        const wrongStates: unknown[] = []
        const server: MemoryServer = new MemoryServer({
          ...network,
          pageSize: 3,
          onSaved({ json, lastEventId }) {
            const expected = JSON.stringify(logged().slice(0, lastEventId))
            if (json !== expected) wrongStates.push({ json, expected })
          },
        })
        const open = () => runUntil(createLogBus(server.log(), { timeoutMs: 1000, maxQueued: 4 }))
        const project = (bus: LogBus) =>
          createProjection(bus, {
            initial: [] as unknown[],
            reduce: (values, { data }: BusEvent) => [...values, data],
            storeAs: 'values',
          })
        const buses = [await open(), await open(), await open()]
        const projections = buses.map(project)
        const clients = buses.map((bus) => new Client(bus))
        const backups = new Backups(server)
        const publishes: Promise<BusEvent | undefined>[] = []
        network.isHealthy = false
        for (const { action, node, count, ms } of steps) {
          const bus = buses[node] as LogBus
          backups.take()
          if (action === 'publish') {
            for (let n = 0; n <= count; n++)
              publishes.push(bus.publish({ type: 'n', data: publishes.length }))
          } else if (action === 'move') clients[count % 3]?.connect(bus)
          else if (action === 'lose tail') backups.restore(count)
          else if (action === 'outage') server.kill()
          else {
            // A bus that was just opened has nothing in memory, and replays from the log.
            network.isHealthy = true
            const fresh = await open()
            network.isHealthy = false
            buses.push(bus)
            buses[node] = fresh
            projections.push(project(fresh))
            clients.push(new Client(fresh))
          }
          await vi.advanceTimersByTimeAsync(ms)
          if (action === 'outage') server.up()
        }
        network.isHealthy = true
        const results = await runUntil(Promise.allSettled(publishes))
        await vi.advanceTimersByTimeAsync(5000)
        await runUntil(Promise.all(projections.map(({ ready }) => ready)))

        const values = logged()
        expect(values).toEqual([...new Set(values)])
        if (!steps.some(({ action }) => action === 'lose tail')) {
          for (const result of results) {
            if (result.status === 'fulfilled')
              expect(values[(result.value?.id ?? 0) - 1]).toBe(result.value?.data)
          }
        }
        for (const client of clients) expect([client.values, client.faults]).toEqual([values, []])
        for (const { value } of projections) expect(value).toEqual(values)
        await runUntil(Promise.all(buses.map((bus) => bus.close())))
        expect(wrongStates).toEqual([])
      },
    ),
    runs(150),
  ))

test.each([false, true])('a batch is stored once, however late it arrives (trimmed at once: %s)', (trims) =>
  fc.assert(
    fc.asyncProperty(networkPlans, stepsOf('publish'), async (plan, steps) => {
      const network = unreliableNetwork(plan)
      const appended: unknown[] = []
      // Only the bus repeats a batch: without its mark, a trimmed one cannot be recognized.
      const request = () => network.request().replace('twice', 'late') as 'late'
      const server = new MemoryServer({
        ...network,
        request,
        keepsLastBatchOnly: trims,
        onAppended: (entries) => appended.push(...entries.map(dataOf)),
      })
      const buses = await runUntil(
        Promise.all([0, 1].map(() => createLogBus(server.log(), { timeoutMs: 500 }))),
      )
      const publishes: Promise<BusEvent | undefined>[] = []
      network.isHealthy = false
      for (const { node, ms } of steps) {
        publishes.push((buses[node % 2] as LogBus).publish({ type: 'n', data: publishes.length }))
        await vi.advanceTimersByTimeAsync(ms)
      }
      const results = await runUntil(Promise.allSettled(publishes))
      await vi.advanceTimersByTimeAsync(5000)
      await runUntil(Promise.all(buses.map((bus) => bus.close())))

      expect(appended).toEqual([...new Set(appended)])
      for (const result of results) {
        if (result.status === 'fulfilled')
          expect(appended[(result.value?.id ?? 0) - 1]).toBe(result.value?.data)
      }
    }),
    runs(150),
  ),
)

test('a response that another process serves as complete is whole', async () => {
  let completeCount = 0
  await fc.assert(
    fc.asyncProperty(networkPlans, stepsOf('write', 'write', 'outage', 'lose tail'), async (plan, steps) => {
      const network = unreliableNetwork(plan)
      const server = new MemoryServer({ ...network, pageSize: 3 })
      const processes = new MemoryServer({ delay: () => Promise.resolve() })
      const open = (id: string) =>
        createLogBus((id === 'processes' ? processes : server).log(), { timeoutMs: 1000 })
      const { calls, handler } = scripted()
      const route = () => resumable(handler, { open })
      const [writer, early, late] = [route(), route(), route()]
      const first = await runUntil(writer(keyed(command('start'))))
      const resume = async (route: typeof writer) =>
        (await route(keyed(command('resume', MARK, first)))).text()
      const texts = [first.text(), resume(early)].map((text) => text.catch(() => ''))
      await vi.advanceTimersByTimeAsync(100)
      const backups = new Backups(server)
      let written = ''
      network.isHealthy = false
      for (const [n, { action, count, ms }] of steps.entries()) {
        backups.take()
        if (action === 'write') {
          calls[0]?.write(`<${n}>`)
          written += `<${n}>`
        } else if (action === 'lose tail') backups.restore(count)
        else server.kill()
        await vi.advanceTimersByTimeAsync(ms)
        if (action === 'outage') server.up()
      }
      calls[0]?.end()
      await vi.advanceTimersByTimeAsync(2000)
      network.isHealthy = true
      await vi.advanceTimersByTimeAsync(5000)
      const [own, ...others] = await runUntil(Promise.all([...texts, resume(late)]))
      await runUntil(Promise.all([writer, early, late].map((route) => route.drain(0))))

      const whole = `${written}\0${MARK}`
      expect(own).toBe(whole)
      for (const text of others.filter((text) => text.endsWith(MARK))) {
        expect(text).toBe(whole)
        completeCount++
      }
    }),
    runs(100),
  )
  expect(completeCount).toBeGreaterThan(0)
})
