/**
 * Two saturated rooms for minutes. With `user`, each stream is handed over within a minute, so the clients reconnect in waves.
 *
 * They run side by side, each in a process of its own. In turn, a machine's speed would vary by more than they differ, and the
 * handovers of the idle room would disturb the other. The clients of both subscribe in random order.
 */

import { once } from 'node:events'
import { EventBus } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { startLoad, UNPACED } from './harness/room-load.mjs'
import { nodeServer } from './harness/room-server.mjs'
import { forkCompanion } from './harness/tools.mjs'

const CLIENTS = 5000
/** After each step, the load checks that every client has every event once. */
const STEPS = 6
const STEP_SECONDS = 10

const rooms = { name: 'Two rooms' }

export default {
  section: 'Busy room',
  sampling: { rounds: 1, warmups: 0, samples: 5 },
  prepare,
  rows: [
    {
      title: 'Two rooms of 5,000 clients at once, a minute per sample: without `user`',
      unit: 'events/s',
      pick: ([plain]) => plain.perSecond,
    },
    { title: '… with `user`', unit: 'events/s', pick: ([, withUsers]) => withUsers.perSecond },
    {
      title: '… against the first',
      unit: '×',
      pick: ([plain, withUsers]) => withUsers.perSecond / plain.perSecond,
    },
    {
      title: '… and how often its clients resumed',
      unit: 'times a minute',
      pick: ([, withUsers]) => withUsers.reconnects,
    },
  ].map((row) => ({ ...row, subject: rooms })),
}

async function prepare({ isQuick }) {
  const loads = await Promise.all(
    [false, true].map(async (hasUsers) => {
      const server = forkCompanion({ file: import.meta.url, main: serveRoom, options: { hasUsers } })
      const [port] = await once(server, 'message')
      return startLoad({ port, clients: CLIENTS, resumes: true })
    }),
  )
  return { sample: () => Promise.all(loads.map((offer) => saturate(offer, isQuick))) }
}

async function saturate(offer, isQuick) {
  const steps = []
  while (steps.length < (isQuick ? 1 : STEPS))
    steps.push(await offer({ rate: UNPACED, seconds: isQuick ? 0.2 : STEP_SECONDS }))
  const sum = (pick) => steps.reduce((total, step) => total + pick(step), 0)
  return {
    perSecond: sum(({ events }) => events) / sum(({ events, perSecond }) => events / perSecond),
    reconnects: sum(({ reconnects }) => reconnects),
  }
}

export async function serveRoom({ hasUsers }) {
  const bus = new EventBus({ maxSubscribers: 2 * CLIENTS })
  let users = 0
  const { port } = await nodeServer(() => ({
    subscribe: (req, res) => serveSse(bus, req, res, hasUsers ? { user: ++users } : {}),
    publish: (event) => bus.publish(event),
  }))({})
  process.send(port)
}
