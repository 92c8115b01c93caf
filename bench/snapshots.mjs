/** CPU time to send 10 KB of state to clients that reconnect after a restart. Bodies are read in process, without sockets. */

import { EventBus } from '../dist/index.js'
import { createProjection } from '../dist/state.js'
import { sseResponse } from '../dist/web.js'

export default {
  section: 'HTTP',
  sampling: { rounds: 1, warmups: 1, samples: 2 },
  prepare,
  rows: [
    {
      title: '10 KB snapshot to 10,000 clients, CPU each',
      unit: 'µs',
      subject: { name: 'Projection', shared: true, clients: 10_000 },
      baselines: [{ name: 'Serializing per client', shared: false, clients: 2500 }],
    },
  ],
}

const JOBS = Array.from({ length: 100 }, (_, id) => ({ id, title: `Job number ${id}`, log: 'x'.repeat(60) }))

async function prepare({ shared, clients }) {
  return { sample: () => sample({ shared, clients }) }
}

async function sample({ shared, clients }) {
  const request = new Request('http://localhost/', { headers: { 'last-event-id': 'before:7' } })
  // The bus reports the `toJSON` that counts the serializations.
  const bus = new EventBus({ maxSubscribers: clients, onDiagnostic() {} })
  let serialized = 0
  const state = {
    toJSON() {
      serialized++
      return JOBS
    },
  }
  const projection = createProjection(bus, { initial: state, reduce: (jobs) => jobs })
  const snapshot = shared ? projection : () => ({ data: state, lastEventId: 0 })
  const start = process.cpuUsage()
  await Promise.all(Array.from({ length: clients }, () => readState(sseResponse(bus, request, { snapshot }))))
  const { user, system } = process.cpuUsage(start)
  const us = (user + system) / clients
  if (serialized !== (shared ? 1 : clients)) throw new Error(`the state was serialized ${serialized} times`)
  bus.close({ drain: false })
  return us
}

/** Reads until the state has come, and leaves. */
async function readState(response) {
  const reader = response.body.getReader()
  for (;;) {
    const { value, done } = await reader.read()
    if (done) throw new Error('the stream ended before the state came')
    if (value.length > 5000) break
  }
  await reader.cancel()
}
