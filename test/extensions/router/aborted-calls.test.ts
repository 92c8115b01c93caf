import { describe, expect, it } from 'vitest'
import { type Handler, handleEvents } from '../../../src/extensions/router/index.ts'
import { busWith } from '../../support/bus/bus.ts'
import { until } from '../../support/until.ts'

const aborted = (signal: AbortSignal) => new Promise((resolve) => signal.addEventListener('abort', resolve))

describe.each(['close', 'signal'])('after a stop by %s, position', (stop) => {
  /** Event 1 is handled, and the call for event 2 is running at the stop. `stopped` resolves after it. */
  async function positionAfter(second: (stopped: Promise<unknown>) => Handler<unknown>, concurrency = 1) {
    const [controller, finished] = [new AbortController(), new AbortController()]
    const handle = second(aborted(finished.signal))
    let lastId = 0
    const handler = handleEvents(
      busWith(4),
      { lastEventId: 0, signal: controller.signal, concurrency, onError() {} },
      (event, context) => {
        lastId = event.id
        return lastId === 2 ? handle(event, context) : undefined
      },
    )
    await until(() => lastId >= 2)
    if (stop === 'signal') controller.abort()
    const closing = handler.close()
    finished.abort()
    await closing
    return handler.position
  }

  it.each([1, 4])('stays before a call that rejects (concurrency %i)', async (concurrency) => {
    const rejects = (stopped: Promise<unknown>) => () =>
      stopped.then(() => Promise.reject(new Error('aborted')))
    expect(await positionAfter(rejects, concurrency)).toBe(1)
  })

  it('stays before a call that returns early on its signal', async () => {
    expect(
      await positionAfter(
        () =>
          (_, { signal }) =>
            aborted(signal),
      ),
    ).toBe(1)
  })

  it('passes a call that finishes without its signal', async () => {
    expect(await positionAfter((stopped) => () => stopped)).toBe(2)
  })

  it('passes a call that closed the handler itself', async () => {
    expect(
      await positionAfter(
        () =>
          async (_, { signal, close }) =>
            signal.aborted || close(),
      ),
    ).toBe(2)
  })
})
