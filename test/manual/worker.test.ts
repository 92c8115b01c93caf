/** The worker of docs/guides/handlers.md, as printed. */

import { describe, expect, test } from 'vitest'
import * as root from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { importPrinted } from '../support/manual/printed.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { until } from '../support/until.ts'
import { testRebuilds } from './worker-rebuild.ts'

const { runWorker } = importPrinted<{
  runWorker(bus: root.BusLike, task: Task, signal: AbortSignal): Promise<void>
}>('guides/handlers.md', 'worker.ts', { 'resumable-bus': root })

/** Outlives each worker, as the application's database would. */
class Task {
  cursor: string | undefined
  readonly done: (number | 'rebuild')[] = []
  /** Runs between the effect of an event and the saving of its cursor. */
  afterEffect: (id: number) => unknown = () => {}

  loadCursor = async () => this.cursor
  saveCursor = async (cursor: string) => {
    this.cursor = cursor
  }
  rebuild = async () => void this.done.push('rebuild')
  handle = async ({ id }: root.BusEvent) => {
    this.done.push(id)
    await this.afterEffect(id)
  }
}

const never = new AbortController().signal

function publish(bus: root.BusLike, count: number): void {
  for (let n = 0; n < count; n++) void bus.publish({ type: 'paid' })
}

describe('the worker recipe', () => {
  test('handles a burst of 1,000 events once and in order', async () => {
    const bus = TestFile.forTest().open()
    const task = new Task()
    const running = runWorker(bus, task, never)
    await until(() => task.cursor !== undefined)
    publish(bus, 1000)
    bus.end()
    await running
    expect(task.done).toEqual(range(1, 1000))
    expect(task.cursor).toBe(`${bus.epoch}:1000`)
  })

  test('repeats only the interrupted event after a crash, and gets those published meanwhile', async () => {
    const file = TestFile.forTest()
    const first = file.open()
    const task = new Task()
    task.afterEffect = (id) => id === 400 && new Promise(() => {})
    publish(first, 1000)
    void runWorker(first, task, never)
    await until(() => task.done.length === 400)

    const second = file.killed().open()
    task.afterEffect = () => {}
    publish(second, 10)
    second.end()
    await runWorker(second, task, never)
    expect(task.done).toEqual([...range(1, 400), ...range(400, 1010)])
  })

  test('rebuilds once for a gap, and again if the rebuild fails', async () => {
    const bus = TestFile.forTest().open({ ringSize: 10 })
    const task = new Task()
    task.cursor = `${bus.epoch}:5`
    publish(bus, 100)
    bus.end()
    const failing = Object.assign(new Task(), task, { rebuild: () => Promise.reject(new Error('down')) })
    await expect(runWorker(bus, failing, never)).rejects.toThrow('down')
    await runWorker(bus, task, never)
    await runWorker(bus, task, never)
    expect(task.done).toEqual(['rebuild', ...range(91, 100)])
  })

  testRebuilds((bus, task) => runWorker(bus, Object.assign(new Task(), task), never))

  test('stops at an event that fails, and starts with it next time', async () => {
    const bus = new root.EventBus()
    const task = new Task()
    publish(bus, 3)
    bus.end()
    task.afterEffect = (id) => id === 2 && Promise.reject(new Error('down'))
    await expect(runWorker(bus, task, never)).rejects.toThrow('down')
    task.afterEffect = () => {}
    await runWorker(bus, task, never)
    expect(task.done).toEqual([1, 2, 2, 3])
  })

  test('keeps up with a publisher that sends a batch in each turn of the event loop', async () => {
    const bus = new root.EventBus({ ringSize: 100 })
    const task = new Task()
    const running = runWorker(bus, task, never)
    for (let turn = 0; turn < 50; turn++) {
      publish(bus, 20)
      await new Promise(setImmediate)
    }
    bus.end()
    await running
    expect(task.done).toEqual(range(1, 1000))
  })

  test('finishes the current event at shutdown, and leaves no subscriber', async () => {
    const bus = new root.EventBus()
    const task = new Task()
    const stop = new AbortController()
    publish(bus, 3)
    task.afterEffect = (id) => id === 2 && stop.abort()
    await runWorker(bus, task, stop.signal)
    expect([task.done, task.cursor, bus.subscriberCount]).toEqual([[1, 2], `${bus.epoch}:2`, 0])
  })
})
