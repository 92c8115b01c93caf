import * as fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import { createLogBus, type LogBus } from '../../../src/backends/log/index.ts'
import type { BusEvent } from '../../../src/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { Follower } from '../../support/log/shared-bus.ts'
import { networkPlans, runUntil, unreliableNetwork } from '../../support/network/unreliable-network.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { useFakeClock } from './scripted-log.ts'

useFakeClock()

interface Call {
  readonly serial: number
  readonly node: number
  readonly key: string | undefined
}

const bursts = fc.array(
  fc.record({
    node: fc.nat(1),
    keys: fc.array(fc.option(fc.nat(15).map(String), { nil: undefined, freq: 3 }), {
      minLength: 1,
      maxLength: 6,
    }),
    ms: fc.constantFrom(0, 0, 1, 3, 50, 400, 1200),
  }),
  { maxLength: 20, size: 'max' },
)

const callOf = ({ data }: BusEvent) => data as Call
/** Calls with the same identity may store only one event between them. */
const identityOf = ({ key, serial }: Call) => key ?? serial

test('lost, late and repeated requests store each key once, and every publish gets its event', {
  timeout: 4 * PROPERTY_TIMEOUT,
}, async () => {
  const seen = { retries: 0, duplicatesAcrossNodes: 0 }
  await fc.assert(
    fc.asyncProperty(networkPlans, bursts, async (plan, steps) => {
      const network = unreliableNetwork(plan)
      const server = new MemoryServer({ ...network, pageSize: 3 })
      const buses = await runUntil(
        Promise.all([0, 1].map(() => createLogBus(server.log(), { timeoutMs: 500, onDiagnostic() {} }))),
      )
      const followers = buses.map((bus) => new Follower(bus))
      const acknowledged = new Map<Call, BusEvent | undefined>()
      const send = async (call: Call): Promise<void> => {
        const bus = buses[call.node] as LogBus
        try {
          acknowledged.set(
            call,
            await bus.publish({ type: 'paid', data: call }, { idempotencyKey: call.key }),
          )
        } catch (error) {
          expect(['backend_unavailable', 'denied']).toContain((error as { code?: string }).code)
          // Only a key makes a retry safe.
          if (call.key === undefined) return
          seen.retries++
          await send(call)
        }
      }
      const sends: Promise<void>[] = []
      network.isHealthy = false
      for (const { node, keys, ms } of steps) {
        for (const key of keys) sends.push(send({ serial: sends.length, node, key }))
        await vi.advanceTimersByTimeAsync(ms)
      }
      await runUntil(Promise.all(sends))
      network.isHealthy = true
      // Lets the late requests arrive.
      await vi.advanceTimersByTimeAsync(5000)
      await runUntil(Promise.all(buses.map((bus) => bus.catchUp())))
      await runUntil(Promise.all(buses.map((bus) => bus.close())))

      const log: BusEvent[] =
        server.stored?.entries.map(({ id, json }) => ({ id, ...JSON.parse(json) })) ?? []
      const identities = log.map(callOf).map(identityOf)
      expect(identities).toEqual([...new Set(identities)])
      for (const [call, event] of acknowledged) {
        expect(identities).toContain(identityOf(call))
        expect(event).toEqual(log[identities.indexOf(identityOf(call))])
        if (callOf(event as BusEvent).node !== call.node) seen.duplicatesAcrossNodes++
      }
      for (const [node, { events, resyncs }] of followers.entries()) {
        expect([events, resyncs]).toEqual([log, []])
        const unkeyed = [...acknowledged.keys()].filter(
          (call) => call.node === node && call.key === undefined,
        )
        const serials = unkeyed.map(({ serial }) => serial).sort((a, b) => a - b)
        expect(identities.filter((identity) => serials.includes(identity as number))).toEqual(serials)
      }
    }),
    runs(150),
  )
  expect(seen.retries).toBeGreaterThan(0)
  expect(seen.duplicatesAcrossNodes).toBeGreaterThan(0)
})
