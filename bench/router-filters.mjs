/** `publish` to waiting subscribers. Paths rotate, so consecutive events never match the same subscribers. */

import { EventBus } from '../dist/index.js'
import { matchEvents } from '../dist/router.js'
import { fail } from './harness/tools.mjs'

export default {
  section: 'Router',
  sampling: { rounds: 3, warmups: 6, samples: 7 },
  prepare,
  rows: [
    {
      title: '`publish`, 4 of 4,096 subscribers match',
      unit: 'ns',
      subject: { name: 'Patterns', patterns: true },
      baselines: [{ name: '4 unfiltered subscribers' }],
    },
  ],
}

const GROUPS = 1024

async function prepare({ patterns, events = 20_000 }) {
  const { plain, matching, publish } = createSubscribers()
  const inputs = Array.from({ length: GROUPS }, (_, group) => ({
    type: 'job.progress',
    system: 'jobs',
    path: `tenant.${group}`,
    data: { done: 1, of: 2 },
  }))
  let seen = 0
  const see = () => {
    seen++
  }

  if (!patterns) for (let i = 0; i < 4; i++) plain(see)
  else {
    for (const { path } of inputs) {
      matching({ type: 'job.progress', path }, see)
      matching({ system: 'jobs', type: 'job.*', path }, see)
      matching({ type: 'job.(progress|done)', path }, see)
      matching({ system: '(jobs|tasks)', path: `**.${path}` }, see)
    }
  }

  return {
    async sample() {
      seen = 0
      const start = performance.now()
      for (let i = 0; i < events; i++) publish(inputs[i % GROUPS])
      const took = performance.now() - start
      if (seen !== 4 * events) throw new Error(`${seen} deliveries of ${4 * events}`)
      return (took * 1e6) / events
    },
  }
}

/** Subscribers that are read as adapters read: without a promise for each event. */
function createSubscribers() {
  const bus = new EventBus()
  const read = (subscription, see) => {
    const ask = () =>
      subscription.receive(({ value }) => {
        see(value)
        ask()
      }, fail)
    ask()
  }
  return {
    plain: (see) => read(bus.subscribe(), see),
    matching: (patterns, see) => read(bus.subscribe({ filter: matchEvents(patterns) }), see),
    publish: (input) => bus.publish(input),
  }
}
