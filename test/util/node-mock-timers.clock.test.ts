import { mock } from 'node:test'
import { expect, onTestFinished, test } from 'vitest'
import { EventBus } from '../../src/index.ts'

test.each(['before', 'after'])(
  "closing a bus %s the next test enables node:test's timers leaves them intact",
  (when) => {
    onTestFinished(() => mock.timers.reset())
    mock.timers.enable({ apis: ['setTimeout', 'Date'] })
    const bus = new EventBus({ maxAgeMs: 5000 })
    bus.publish({ type: 'said' })
    mock.timers.reset()
    if (when === 'before') bus.close()

    mock.timers.enable({ apis: ['setTimeout', 'Date'] })
    const fired: number[] = []
    for (const ms of [1, 2, 3]) setTimeout(() => fired.push(ms), ms)
    bus.close()
    mock.timers.tick(100)
    expect(fired).toEqual([1, 2, 3])
  },
)
