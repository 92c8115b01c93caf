import { AsyncLocalStorage } from 'node:async_hooks'
import { Buffer } from 'node:buffer'
import { expect, onTestFinished, vi } from 'vitest'
import type { LogBusOptions } from '../../src/backends/log/index.ts'
import type { Node } from '../support/log/shared-bus.ts'
import { until } from '../support/until.ts'

/**
 * A request's own calls of a client's method are in its trace, and those of the background are not. Uses real timers, since fake ones
 * have no async context.
 */
export async function expectFinishedTrace(
  [prototype, method]: [object, string],
  open: (options: LogBusOptions & { ttlMs: number }) => Promise<Node>,
  background: readonly RegExp[],
): Promise<void> {
  const trace = new AsyncLocalStorage<string[]>()
  const [traced, untraced]: [string[], string[]] = [[], []]
  const send = Reflect.get(prototype, method)
  const spy = vi
    .spyOn(prototype as Record<string, (...args: unknown[]) => unknown>, method)
    .mockImplementation(function (this: unknown, ...args) {
      ;(trace.getStore() ?? untraced).push(JSON.stringify(args, withText))
      return send.apply(this, args)
    })
  onTestFinished(() => spy.mockRestore())
  await trace.run(traced, async () => {
    const { bus } = await open({ ttlMs: 3000, maxAgeMs: 1000 })
    bus.subscribe()
    await bus.publish({ type: 'joined' })
  })
  expect(traced.splice(0)).toContainEqual(expect.stringContaining('joined'))
  untraced.length = 0
  await until(
    () => background.every((pattern) => [...traced, ...untraced].some((call) => pattern.test(call))),
    'the background work',
    30_000,
  )
  expect(traced).toEqual([])
}

function withText(_key: string, value: { type?: string; data: number[] } | null): unknown {
  return value?.type === 'Buffer' ? Buffer.from(value.data).toString() : value
}
