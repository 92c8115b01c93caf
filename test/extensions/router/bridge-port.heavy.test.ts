import { once } from 'node:events'
import { MessageChannel, type MessagePort, Worker } from 'node:worker_threads'
import { describe, expect, it, onTestFinished } from 'vitest'
import { bridgePort, type EventPattern, type PortMessage } from '../../../src/extensions/router/index.ts'
import { EventBus } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { until, within } from '../../support/until.ts'

interface WorkerOptions {
  readonly patterns: EventPattern[]
  readonly last?: number
  readonly neverReads?: boolean
  readonly diesAfter?: number
}

/** A worker with patterns of its own, after a port of its own. */
function startWorker(bus: EventBus, options: WorkerOptions): { worker: Worker; port: MessagePort } {
  const { port1: port, port2 } = new MessageChannel()
  bridgePort(bus, port)
  const worker = new Worker(new URL('../../support/router/port-worker.mjs', import.meta.url), {
    workerData: { ...options, port: port2 },
    transferList: [port2],
  })
  onTestFinished(async () => {
    await worker.terminate()
    port.close()
  })
  return { worker, port }
}

describe('workers', () => {
  it('20 of them get what their patterns match, whatever becomes of one that dies and one that never reads', async () => {
    const bus = new EventBus()
    const EVENTS = 2000
    const good = range(1, 18).map((number) =>
      startWorker(bus, {
        patterns: [{ type: 'tick', path: `to.${number}` }, { type: 'end' }],
        last: EVENTS,
      }),
    )
    const dying = startWorker(bus, { patterns: [{ type: 'tick' }], diesAfter: 10 })
    const stuck = startWorker(bus, { patterns: [{ type: 'tick', path: 'to.1' }], neverReads: true })
    expect(bus.subscriberCount).toBe(20)
    const results = good.map(({ worker }) => within(once(worker, 'message'), 'what a worker got', 60_000))

    // The bridge receives each request before this listener does.
    let requests = 0
    for (const { port } of [...good, dying, stuck]) port.on('message', () => requests++)
    await until(() => requests === 2 * good.length + 2, 'the requests of every worker', 60_000)

    for (let i = 1; i < EVENTS; i++) {
      bus.publish({ type: 'tick', path: `to.${(i % 18) + 1}`, data: i })
      if (i % 200 === 0) await new Promise(setImmediate)
    }
    await until(() => bus.subscriberCount === 19, 'the end of the worker that dies', 60_000)
    bus.publish({ type: 'end', data: EVENTS })

    for (const [at, result] of results.entries()) {
      const [got] = (await result) as [PortMessage[]]
      const own = range(1, EVENTS - 1).filter((i) => (i % 18) + 1 === at + 1)
      expect(got.map(({ data }) => data)).toEqual([...own, EVENTS])
      expect(got.map(({ subscription }) => subscription)).toEqual([...own.map(() => 0), 1])
    }
    await stuck.worker.terminate()
    await until(() => bus.subscriberCount === 18, 'the end of the worker that never read')
  }, 90_000)

  it('of Node may be given in place of their ports, and free their slot as they end', async () => {
    const bus = new EventBus()
    const worker = new Worker(
      `require('node:worker_threads').parentPort.on('message', () => {}).postMessage({ op: 'subscribe', id: 1 })`,
      { eval: true },
    )
    bridgePort(bus, worker)
    await within(once(worker, 'message'), 'the request of the worker', 60_000)
    expect(bus.subscriberCount).toBe(1)
    await worker.terminate()
    expect(bus.subscriberCount).toBe(0)
    expect(['message', 'close', 'exit'].map((type) => worker.listenerCount(type))).toEqual([0, 0, 0])
  })
})
