// Manual: docs/reference/router.md
import { isMainThread, MessageChannel, type MessagePort, Worker, workerData } from 'node:worker_threads'
import { EventBus } from 'resumable-bus'
import { bridgePort } from 'resumable-bus/router'

if (isMainThread) {
  const bus = new EventBus({ onDiagnostic: console.warn })
  const { port1, port2 } = new MessageChannel()
  bridgePort(bus, port1)
  new Worker(new URL(import.meta.url), { workerData: port2, transferList: [port2] })
  const working = setInterval(
    () => bus.publish({ type: 'job.progress', path: 'a', data: { done: 1, of: 3 } }),
    10,
  )
  port1.on('close', () => clearInterval(working)) // the subscription has ended, too
} else {
  const port: MessagePort = workerData
  port.postMessage({ op: 'subscribe', id: 'mine', type: 'job.*', path: 'a' })
  port.once('message', ({ subscription, type, path, data }) => {
    console.log(subscription, type, path, data)
    port.close()
  })
}
