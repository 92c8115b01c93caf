import { mock } from 'node:test'
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { LogBus } from '../../../src/backends/log/index.ts'
import { range } from '../../support/bus/frames.ts'
import { block, pass, passWithTurns } from '../../support/clock.ts'
import { holdReply, never, open, outcomeOf, QuietServer, settle, TICK } from './scripted-log.ts'

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
  onTestFinished(() => void vi.useRealTimers())
})

/** Five of these fill a batch. */
const LARGE = 'x'.repeat(190_000)

const start = (bus: LogBus, count: number, data?: string) =>
  range(1, count).map(() => outcomeOf(bus.publish({ type: 'tick', data })))

/** One letter for each publish: stored, failed or pending. */
const lettersOf = (outcomes: ReturnType<typeof start>) =>
  outcomes.map(({ value, error }) => (value ? 's' : error ? 'f' : 'p')).join('')

/** A bus with a timeout of 1 s, whose appends wait for `reply`. */
async function held() {
  const opened = await open({ timeoutMs: 1000 })
  const waiting: (() => void)[] = []
  opened.log.append.mockImplementation(async (batch) => {
    await new Promise<void>((resolve) => waiting.push(resolve))
    return opened.real.append(batch)
  })
  async function reply(afterMs = 0, count = 1) {
    for (const _ of range(1, count)) {
      await passWithTurns(afterMs)
      waiting.shift()?.()
      await settle()
      await settle()
    }
  }
  return { ...opened, reply }
}

describe('an overdue publish', () => {
  test('fails one timeout after the last batch was stored', async () => {
    const { bus, reply } = await held()
    const outcomes = start(bus, 12, LARGE)
    await reply(900, 2)
    await pass(999)
    expect(lettersOf(outcomes)).toBe('sssssssssspp')
    await pass(1)
    expect(lettersOf(outcomes)).toBe('ssssssssssff')
  })

  test("is not kept waiting by other processes' events", async () => {
    const { bus, server, follower } = await held()
    const outcomes = start(bus, 1)
    await pass(900)
    follower.onEntries(server.write())
    await passWithTurns(100)
    expect([bus.lastEventId, lettersOf(outcomes)]).toEqual([1, 'f'])
  })

  test('keeps waiting if a notification confirms the batch before it', async () => {
    const { bus, log, server, follower } = await open({ timeoutMs: 1000 })
    holdReply(log.append)
    log.append.mockImplementationOnce(never)
    const outcomes = start(bus, 6, LARGE)
    await passWithTurns(900)
    follower.onEntries(server.data.entries)
    await passWithTurns(900)
    expect(lettersOf(outcomes)).toBe('sssssp')
  })

  test('keeps waiting while the bus reads up to a batch that was stored', async () => {
    const { bus, log, server, reply } = await held()
    const outcomes = start(bus, 6, LARGE)
    server.write()
    log.read.mockImplementation(never)
    await reply(900)
    await pass(900)
    expect(lettersOf(outcomes)).toBe('pppppp')
  })

  test('keeps waiting behind batches of duplicates', async () => {
    const server = new QuietServer()
    const real = server.log()
    let delayMs = 0
    async function appendWithKeys(...args: Parameters<NonNullable<typeof real.appendWithKeys>>) {
      if (delayMs) await new Promise((resolve) => setTimeout(resolve, delayMs))
      return real.appendWithKeys?.(...args)
    }
    const { bus } = await open({ timeoutMs: 1000 }, server, { appendWithKeys })
    const importAll = () =>
      range(1, 15).map((n) => bus.publish({ ...TICK, data: LARGE }, { idempotencyKey: `${n}` }))
    await Promise.all(importAll())
    delayMs = 900
    const outcomes = importAll().map(outcomeOf)
    for (const _ of range(1, 3)) await passWithTurns(900)
    expect([lettersOf(outcomes), bus.lastEventId]).toEqual(['s'.repeat(15), 15])
  })
})

describe('an overdue backlog', () => {
  /** Of 20 publishes that waited behind the first batch, 10 are unsent and overdue. */
  async function overdue() {
    const opened = await held()
    const outcomes = start(opened.bus, 25, LARGE)
    await opened.reply(900, 2)
    return { ...opened, outcomes }
  }

  test('may exceed its earlier peak by one batch, above which its oldest unsent publishes fail', async () => {
    const { bus, reply, outcomes, reports } = await overdue()
    outcomes.push(...start(bus, 22, LARGE))
    await reply(900, 7)
    expect(lettersOf(outcomes)).toBe(`${'s'.repeat(20)}ff${'s'.repeat(25)}`)
    expect(reports.map(({ type }) => type)).toEqual(['backend_unavailable', 'backend_available'])
  })

  test('counts small events at their share of a batch, and reports a lasting overload once', async () => {
    const { bus, reply, reports } = await held()
    const outcomes: ReturnType<typeof start> = []
    for (const _ of range(1, 6)) {
      outcomes.push(...start(bus, 1200))
      await reply(900)
      await settle()
    }
    expect(lettersOf(outcomes)).toMatch(/^s+f+s+f/)
    expect(reports.map(({ type }) => type)).toEqual(['backend_unavailable'])
  })

  test('does not keep the limit of a burst that is over', async () => {
    const { bus, reply } = await held()
    start(bus, 40, LARGE)
    await reply(0, 7)
    const outcomes = start(bus, 20, LARGE)
    await reply(900, 2)
    outcomes.push(...start(bus, 20, LARGE))
    await reply(900, 7)
    expect(lettersOf(outcomes)).toContain('f')
  })

  test('fails no publish that is not overdue, and gives the next burst its own limit', async () => {
    const { bus, reply, outcomes } = await overdue()
    outcomes.push(...start(bus, 40, LARGE))
    await reply(900, 10)
    expect(lettersOf(outcomes)).toBe(`${'s'.repeat(20)}fffff${'s'.repeat(40)}`)
  })
})

describe('one step of a fake clock reaches the timeout', () => {
  test('after the date was set forward', async () => {
    const outcomes = start((await held()).bus, 1)
    vi.setSystemTime(Date.now() + 60_000)
    await pass(1000)
    expect(lettersOf(outcomes)).toBe('f')
  })

  test('with node:test, which fires timers late, however long the test really took', async () => {
    const { bus } = await held()
    vi.useRealTimers()
    mock.timers.enable({ apis: ['setTimeout', 'Date'] })
    const outcomes = start(bus, 1)
    const elapsed = vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 60_000)
    mock.timers.tick(60_000)
    elapsed.mockRestore()
    mock.timers.reset()
    await settle()
    expect(lettersOf(outcomes)).toBe('f')
  })
})

describe('a blocked event loop', () => {
  test('gives the backend two more seconds, once', async () => {
    const { bus } = await held()
    const outcomes = start(bus, 1)
    block(60_000)
    await pass(1999)
    expect(lettersOf(outcomes)).toBe('p')
    await pass(1)
    expect(lettersOf(outcomes)).toBe('f')
  })

  test('delays a timeout only slightly if the timer is only slightly late', async () => {
    const { bus } = await held()
    const outcomes = start(bus, 1)
    block(1005)
    await pass(9)
    expect(lettersOf(outcomes)).toBe('p')
    await pass(1)
    expect(lettersOf(outcomes)).toBe('f')
  })

  test('loses nothing if it is blocked again and again, while batches are stored in between', async () => {
    const { bus, reply } = await held()
    const outcomes = start(bus, 15, LARGE)
    for (const _ of range(1, 3)) {
      block(60_000)
      block(60_000)
      await reply()
    }
    expect(lettersOf(outcomes)).toBe('s'.repeat(15))
  })

  test('is no outage for a sync in flight', async () => {
    const { bus, log, reports } = await open()
    const reply = holdReply(log.sync)
    const caughtUp = bus.catchUp()
    await settle()
    block(60_000)
    await reply()
    await caughtUp
    expect(reports).toEqual([])
  })
})
