/** The contract of `waitForHandlers`. */

import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { handleEvents, startRouter, waitForHandlers } from '../../src/extensions/router/index.ts'
import type { BusEvent, BusLike } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { isSettled, SlowHandler } from '../support/router/router.ts'
import { until } from '../support/until.ts'
import type { StartSite } from './site.ts'
import { publish, publishMany, type World } from './world.ts'

/** Longer than a test may take, so a result cannot come from the timeout. */
const NEVER = 600_000

const turn = () => new Promise(setImmediate)

/** Publishes another event for each one, without awaiting it. */
function relay(from: BusLike, type: string, to: BusLike, nextType: string) {
  return handleEvents(from, { type }, async ({ data }) => {
    await turn()
    void to.publish({ type: nextType, data })
  })
}

function printerOn(bus: BusLike, options: object = {}) {
  const printed: unknown[] = []
  const handle = ({ data }: BusEvent) => turn().then(() => printed.push(data))
  return { printed, printer: handleEvents(bus, { type: 'ticket', ...options }, handle) }
}

function send(bus: BusLike, type: string, count: number): void {
  for (const data of range(1, count)) void bus.publish({ type, data })
}

/** Forwards the required members of `BusLike` and `catchUp`, and so hides the hooks. */
function wrap(bus: BusLike): BusLike {
  const forward = (_: object, name: string | symbol) => {
    const member = typeof name === 'string' ? Reflect.get(bus, name) : undefined
    return typeof member === 'function' ? member.bind(bus) : member
  }
  return new Proxy({}, { get: forward }) as BusLike
}

export function handlers(world: World): void {
  const { open, has } = world

  it('finishes a chain whose publishes nobody awaits, and stops nothing', async () => {
    const onDiagnostic = vi.fn()
    const { bus } = await open({ onDiagnostic })
    const { printed, printer } = printerOn(bus)
    const price = ({ data }: BusEvent) => void bus.publish({ type: 'priced', data })
    const router = startRouter(bus, { handlers: [{ pattern: 'order', handle: price }] })
    const handlers = [printer, relay(bus, 'priced', bus, 'ticket'), router]
    for (const total of [20, 40]) {
      send(bus, 'order', 20)
      expect([await waitForHandlers(handlers, NEVER), printed.length]).toEqual([true, total])
    }
    expect(handlers.map(({ closed }) => closed)).toEqual([false, false, false])
    expect(onDiagnostic).not.toHaveBeenCalled()
  })

  it('finishes a chain that goes to another bus and back', async () => {
    const [{ bus: a }, { bus: b }] = [await open(), await open()]
    const { printed, printer } = printerOn(a)
    const handlers = [printer, relay(b, 'cook', a, 'ticket'), relay(a, 'order', b, 'cook')]
    send(a, 'order', 10)
    expect([await waitForHandlers(handlers, NEVER), printed]).toEqual([true, range(1, 10)])
  })

  it('waits for a burst that is larger than a batch and a queue', async () => {
    const { bus } = await open({ maxQueued: 4 })
    const { printed, printer } = printerOn(bus)
    send(bus, 'ticket', 10)
    send(bus, 'other', 1200)
    send(bus, 'ticket', 10)
    send(bus, 'other', 1200)
    expect([await waitForHandlers([printer], NEVER), printed.length]).toEqual([true, 20])
    expect(printer.position).toBe(2420)
  })

  it('waits for the replay of a handler that resumes', async () => {
    const { bus, reopen } = await open()
    await publishMany(bus, 600)
    await bus.publish({ type: 'ticket', data: 1 })
    const { printed, printer } = printerOn((await reopen?.()) ?? bus, { lastEventId: 0 })
    expect([await waitForHandlers([printer], NEVER), printed]).toEqual([true, [1]])
  })

  it('waits for concurrent calls, also those that fail or whose handler was removed', async () => {
    const { bus } = await open()
    const slow = new SlowHandler()
    const handler = { pattern: 'tick', concurrency: 2, handle: slow.handle }
    const router = startRouter(bus, { handlers: [handler], onError() {} })
    await publish(bus, 2)
    await until(() => slow.calls.length === 2)
    const result = waitForHandlers([router], NEVER)
    void router.remove(handler)
    await slow.finish(2)
    expect(await isSettled(result)).toBe(false)
    slow.call(1).fail(new Error('jammed'))
    expect(await result).toBe(true)
  })

  it('finishes a chain that goes through onError', async () => {
    const { bus } = await open()
    const { printed, printer } = printerOn(bus)
    const onError = async (data: unknown) => {
      for (let n = 0; n < 50; n++) await turn()
      void bus.publish({ type: 'ticket', data })
    }
    const failing = handleEvents(bus, { type: 'order', onError }, ({ data }) => Promise.reject(data))
    send(bus, 'order', 3)
    expect([await waitForHandlers([printer, failing], NEVER), printed]).toEqual([true, range(1, 3)])
  })

  it('resolves with true after the last event of a bus that has ended', async () => {
    const { bus } = await open()
    const { printed, printer } = printerOn(bus)
    send(bus, 'ticket', 5)
    void bus.end()
    expect([await waitForHandlers([printer], NEVER), printed]).toEqual([true, range(1, 5)])
  })

  it('ignores a handler that is not listed', async () => {
    const { bus } = await open()
    handleEvents(bus, {}, new SlowHandler().handle)
    const { printed, printer } = printerOn(bus)
    send(bus, 'ticket', 5)
    expect([await waitForHandlers([printer], NEVER), printed]).toEqual([true, range(1, 5)])
  })

  it('resolves with false at the timeout, and the handler goes on', async () => {
    const { bus } = await open()
    const slow = new SlowHandler()
    const handler = handleEvents(bus, {}, slow.handle)
    await publish(bus, 2)
    expect(await waitForHandlers([handler], 1)).toBe(false)
    await slow.finishAll()
    expect([await waitForHandlers([handler], NEVER), slow.finished]).toEqual([true, [1, 2]])
  })

  describe.each(['before', 'during'])('resolves with false if, %s the wait,', (when) => {
    it.each([
      ['a router is stopped', 'router', 'stop'],
      ['a router is aborted', 'router', 'abort'],
      ['the bus of a router is closed', 'router', 'close'],
      ['a handler is closed', 'handler', 'stop'],
      ['a handler is aborted', 'handler', 'abort'],
      ['the bus of a handler is closed', 'handler', 'close'],
    ] as const)('%s', async (_, kind, ending) => {
      const { bus } = await open()
      const { handle } = new SlowHandler()
      const controller = new AbortController()
      const { signal } = controller
      const listed =
        kind === 'router'
          ? startRouter(bus, { handlers: [{ pattern: 'tick', handle }], signal })
          : handleEvents(bus, { signal }, handle)
      await publish(bus, 2)
      const result = when === 'during' && waitForHandlers([listed], NEVER)
      await turn()
      if (ending === 'abort') controller.abort()
      else if (ending === 'close') void bus.close()
      else void ('stop' in listed ? listed.stop() : listed.close())
      expect(await (result || waitForHandlers([listed], NEVER))).toBe(false)
    })
  })

  it('lets the others finish before it resolves with false for a stopped handler', async () => {
    const { bus } = await open()
    const stopped = handleEvents(bus, {}, () => {})
    await stopped.close()
    const { printed, printer } = printerOn(bus)
    send(bus, 'ticket', 5)
    expect([await waitForHandlers([stopped, printer], NEVER), printed]).toEqual([false, range(1, 5)])
  })

  if (!has('several nodes')) return

  it('finishes a chain between two nodes of one log', async () => {
    const { bus, another } = await open()
    const { printed, printer } = printerOn((await another?.()) as BusLike)
    const handlers = [printer, relay(bus, 'order', bus, 'ticket')]
    send(bus, 'order', 10)
    expect([await waitForHandlers(handlers, NEVER), printed]).toEqual([true, range(1, 10)])
  })

  it('is not delayed by a job that keeps publishing', async () => {
    const { bus } = await world.open()
    const { printed, printer } = printerOn(bus)
    let isRunning = true
    onTestFinished(() => {
      isRunning = false
    })
    const job = async () => {
      for (; isRunning && !bus.closed; await turn()) void bus.publish({ type: 'progress' })
    }
    void job()
    send(bus, 'ticket', 5)
    expect([await waitForHandlers([printer], NEVER), printed]).toEqual([true, range(1, 5)])
  })

  it('waits for the publishes behind a wrapper', async () => {
    const bus = wrap((await world.open()).bus)
    const { printed, printer } = printerOn(bus)
    send(bus, 'other', 3000)
    send(bus, 'ticket', 1)
    expect([await waitForHandlers([printer], NEVER), printed]).toEqual([true, [1]])
  })
}

export function handlersOnSharedLog(start: StartSite): void {
  describe('waitForHandlers', () => {
    it('finishes a chain through another writer, without notifications', async () => {
      const site = await start()
      const { bus } = await site.nodeWithoutNotifications({ checkIntervalMs: NEVER })
      const writer = await site.node()
      const { printed, printer } = printerOn(bus)
      const cook = handleEvents(bus, { type: 'order' }, ({ data }) =>
        writer.bus.publish({ type: 'ticket', data }),
      )
      send(bus, 'order', 3)
      expect([await waitForHandlers([printer, cook], NEVER), printed]).toEqual([true, range(1, 3)])
    })

    it('times out during an outage, and finishes if the backend returns in time', async () => {
      const site = await start()
      const { bus } = await site.node({ timeoutMs: NEVER })
      const { printed, printer } = printerOn(bus)
      await site.kill()
      expect(await waitForHandlers([printer], 50)).toBe(false)
      send(bus, 'ticket', 3)
      const result = waitForHandlers([printer], NEVER)
      expect(await waitForHandlers([printer], 50)).toBe(false)
      await site.up()
      expect([await result, printed]).toEqual([true, range(1, 3)])
    })

    it("outlasts the bus's timeoutMs during an outage, and ends when the bus closes", async () => {
      const site = await start()
      const { bus } = await site.node({ timeoutMs: 300 })
      const { printer } = printerOn(bus)
      await site.kill()
      const result = waitForHandlers([printer], NEVER)
      await expect(bus.publish({ type: 'ticket' })).rejects.toMatchObject({ code: 'backend_unavailable' })
      expect(await isSettled(result)).toBe(false)
      void bus.close()
      expect(await result).toBe(false)
    })
  })
}
