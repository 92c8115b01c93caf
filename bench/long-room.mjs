/** A saturated room for minutes. With `user`, each stream is handed over within a minute, so the clients reconnect in waves. */

import { EventBus } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { startLoad, UNPACED } from './harness/room-load.mjs'
import { nodeServer } from './harness/room-server.mjs'

const CLIENTS = 5000
/** After each step, the load checks that every client has every event once. */
const STEPS = 18
const STEP_SECONDS = 10

const anonymous = { name: 'Without `user`', hasUsers: false }
const withUsers = { name: 'With `user`', hasUsers: true }
const throughput = { unit: 'events/s', higherIsBetter: true, pick: ({ perSecond }) => perSecond }

export default {
  section: 'Busy room',
  sampling: { rounds: 1, warmups: 0, samples: 1 },
  timeoutMs: 300_000,
  prepare,
  rows: [
    { title: 'A room of 5,000 clients, over three minutes', ...throughput, subject: anonymous },
    { title: 'That room with `user`', ...throughput, baselines: [anonymous] },
    {
      title: '… p99 latency in its worst 10 s',
      unit: 'ms',
      pick: ({ p99Ms }) => p99Ms,
      baselines: [anonymous],
    },
    { title: '… and how often its clients resumed', unit: 'times', pick: ({ reconnects }) => reconnects },
  ].map((row) => ({ subject: withUsers, ...row })),
}

async function prepare({ hasUsers, isQuick }) {
  const bus = new EventBus({ maxSubscribers: 2 * CLIENTS })
  let users = 0
  const { port } = await nodeServer(() => ({
    subscribe: (req, res) => serveSse(bus, req, res, hasUsers ? { user: ++users } : {}),
    publish: (event) => bus.publish(event),
  }))({})
  return {
    async sample() {
      // Only now, and the contender without handovers comes first, so that an idle room disturbs no sample.
      const offer = await startLoad({ port, clients: CLIENTS, resumes: true })
      const steps = []
      while (steps.length < (isQuick ? 1 : STEPS))
        steps.push(await offer({ rate: UNPACED, seconds: isQuick ? 0.2 : STEP_SECONDS }))
      const sum = (pick) => steps.reduce((total, step) => total + pick(step), 0)
      return {
        perSecond: sum(({ events }) => events) / sum(({ events, perSecond }) => events / perSecond),
        p99Ms: Math.max(...steps.map(({ p99Ms }) => p99Ms)),
        reconnects: sum(({ reconnects }) => reconnects),
      }
    },
  }
}
