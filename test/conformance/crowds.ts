import { expect, onTestFinished } from 'vitest'
import type { LogBus, LogBusOptions } from '../../src/backends/log/index.ts'
import { range } from '../support/bus/frames.ts'
import { pause, until, untilAsync } from '../support/until.ts'

/** Longer than the longest pause between two retries. */
const WINDOW_MS = 1500
const MAX_WORK_PER_WINDOW = 30

interface CrowdedSite {
  open(options: LogBusOptions & { key: string }): Promise<LogBus>
  /** The requests and connections so far. */
  work(): number | Promise<number>
  fail(): Promise<unknown>
  repair(): Promise<unknown>
}

/** 1,000 buses each lose a publish. The idle outage must then cost a few requests, and every bus must recover without traffic. */
export async function expectCheapOutage(site: CrowdedSite): Promise<void> {
  const buses: LogBus[] = []
  onTestFinished(async () => void (await Promise.all(buses.map((bus) => bus.close()))))
  const open = (n: number) => site.open({ key: `room:${n}`, timeoutMs: 3000, onDiagnostic() {} })
  while (buses.length < 1000)
    buses.push(...(await Promise.all(range(buses.length + 1, buses.length + 20).map(open))))
  const isAvailable = (bus: LogBus) => bus.stats().backendAvailable

  await site.fail()
  await Promise.allSettled(buses.map((bus) => bus.publish({ type: 'lost' })))
  const isQuiet = async () => {
    const before = await site.work()
    await pause(WINDOW_MS)
    return (await site.work()) - before <= MAX_WORK_PER_WINDOW
  }
  await untilAsync(isQuiet, 'the requests to subside', 90_000)
  expect(buses.filter(isAvailable).length).toBe(0)

  await site.repair()
  // Counting all of them in every turn of the event loop would slow the recovery down.
  await until(() => buses.every(isAvailable), 'every bus to recover', 60_000)
}
