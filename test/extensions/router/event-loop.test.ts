import { describe, expect, it } from 'vitest'
import { AwaitService, handleEvents } from '../../../src/extensions/router/index.ts'
import { EventBus } from '../../../src/index.ts'
import { busWith } from '../../support/bus/bus.ts'
import { until } from '../../support/until.ts'

/** Tells handlers when to stop: once a timer has run, or after so many calls that none can. */
class TimerWatch {
  hasTimerRun = false
  stoppedBy: 'a timer' | 'the limit' | undefined
  #calls = 0

  constructor() {
    setTimeout(() => {
      this.hasTimerRun = true
    })
  }

  goesOn(): boolean {
    if (this.hasTimerRun) this.stoppedBy ??= 'a timer'
    else if (++this.#calls === 200_000) this.stoppedBy = 'the limit'
    return this.stoppedBy === undefined
  }
}

describe('a timer runs', () => {
  it.each([
    ['at once', () => undefined],
    ['behind an await', () => Promise.resolve()],
  ])('while two handlers answer each other %s', async (_, pause) => {
    const bus = new EventBus()
    const watch = new TimerWatch()
    const answer = (type: string, reply: string) =>
      handleEvents(bus, { type }, () => {
        const publish = () => void (watch.goesOn() && bus.publish({ type: reply }))
        return pause()?.then(publish) ?? publish()
      })
    answer('ping', 'pong')
    answer('pong', 'ping')
    bus.publish({ type: 'ping' })
    await until(() => watch.stoppedBy !== undefined)
    expect(watch.stoppedBy).toBe('a timer')
  })

  it('while one request follows the other', async () => {
    const bus = new EventBus()
    const watch = new TimerWatch()
    handleEvents(bus, { type: 'request' }, () => bus.publish({ type: 'accept' }))
    const replies = new AwaitService(bus)
    while (watch.goesOn()) {
      const reply = replies.prepare({ type: 'accept', timeoutMs: 0 })
      bus.publish({ type: 'request' })
      await reply.wait()
    }
    expect(watch.stoppedBy).toBe('a timer')
  })

  it('while a handler goes through a long queue, and takes its time for each event', async () => {
    const bus = busWith(1000)
    const watch = new TimerWatch()
    const hadTimerRun: boolean[] = []
    handleEvents(bus, { lastEventId: 0 }, () => {
      const end = performance.now() + 0.1
      while (performance.now() < end);
      hadTimerRun.push(watch.hasTimerRun)
    })
    await until(() => hadTimerRun.length === 1000)
    expect(hadTimerRun.at(-1)).toBe(true)
  })
})
