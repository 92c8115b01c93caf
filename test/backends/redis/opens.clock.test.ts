/* Opens that wait behind each other. */

import { expect, it, onTestFinished, vi } from 'vitest'
import { createRedisBus } from '../../../src/backends/redis/index.ts'
import { range } from '../../support/bus/frames.ts'
import { meddled, operationOf } from '../../support/redis/client.ts'
import { describeOnRedis, sharedRedis } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

const TIMEOUT_MS = 300
const COUNT = 4

describeOnRedis('a crowd of buses', () => {
  const server = sharedRedis()

  /** Subscriptions and syncs wait in one line, until the test lets the next one through. */
  async function crowd(readOnly: boolean) {
    const line: (() => Promise<unknown>)[] = []
    let isHolding = false
    const inLine = <T>(send: () => Promise<T>): Promise<T> =>
      isHolding ? new Promise((resolve) => line.push(() => send().then(resolve))) : send()
    const client = meddled(server().url, (args, send) =>
      /sync|inspect/.test(operationOf(args)) ? inLine(() => send(args)) : send(args),
    )
    const { duplicate } = client
    client.duplicate = (overrides) => {
      const copy = duplicate(overrides) as typeof client & { sSubscribe(...args: unknown[]): Promise<void> }
      const { sSubscribe } = copy
      return Object.assign(copy, { sSubscribe: (...args: unknown[]) => inLine(() => sSubscribe(...args)) })
    }
    const first = await createRedisBus({ client, key: 'first' })
    onTestFinished(() => first.close())
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] })
    onTestFinished(() => void vi.useRealTimers())
    isHolding = true
    const outcomes = Promise.all(
      range(1, COUNT).map((n) =>
        createRedisBus({ client, key: `room:${n}`, timeoutMs: TIMEOUT_MS, readOnly }).then(
          (bus) => bus.close().then(() => 'opened'),
          ({ code }) => code,
        ),
      ),
    )
    async function answer(count: number): Promise<void> {
      for (let n = 0; n < count; n++) {
        await until(() => line.length > 0)
        await vi.advanceTimersByTimeAsync(TIMEOUT_MS * 0.6)
        await line.shift()?.()
        await vi.advanceTimersByTimeAsync(0)
      }
    }
    return { outcomes, answer }
  }

  it.each([false, true])('opens while the server keeps answering, with readOnly: %s', async (readOnly) => {
    const { outcomes, answer } = await crowd(readOnly)
    await answer(2 * COUNT)
    expect(await outcomes).toEqual(Array(COUNT).fill('opened'))
  })

  it('times out once the server stops', async () => {
    const { outcomes, answer } = await crowd(false)
    await answer(COUNT + 1)
    await vi.advanceTimersByTimeAsync(TIMEOUT_MS + 1)
    expect(await outcomes).toEqual(['opened', ...Array(COUNT - 1).fill('backend_unavailable')])
  })
})
