/** The ready properties at their default size and at ten times that. There is no warm-up, as in a user's test run. */

import * as fc from 'fast-check'
import { connectBus } from '../dist/client.js'
import { checkConsumer, checkEndpoint } from '../dist/testing.js'
import { sseResponse } from '../dist/web.js'

const checks = {
  '`checkEndpoint` with `sseResponse`': (parameters) =>
    checkEndpoint((bus) => (request) => sseResponse(bus, request), parameters),
  '`checkConsumer` with `connectBus`': (parameters) =>
    checkConsumer({ events, consume, expected }, parameters),
}

export default {
  section: 'Testing',
  sampling: { rounds: 3, warmups: 0, samples: 1 },
  prepare,
  rows: Object.entries(checks).flatMap(([name, check]) => {
    const usual = { name: '100 runs', check, numRuns: 100 }
    return [
      { title: `${name}, 100 runs`, unit: 'ms', subject: usual },
      {
        title: '… 1,000 runs',
        unit: 'ms',
        subject: { name: '1,000 runs', check, numRuns: 1000 },
        baselines: [usual],
      },
    ]
  }),
}

const events = fc.array(fc.record({ type: fc.constant('text'), data: fc.string({ unit: 'grapheme' }) }))
const expected = (inputs) => inputs.map(({ data }) => data)

async function consume(fetch) {
  const texts = []
  for await (const frame of connectBus('http://localhost/', { fetch }))
    if (frame.type === 'text') texts.push(frame.data)
  return texts
}

async function prepare({ check, numRuns }) {
  return {
    async sample() {
      const start = performance.now()
      await check({ numRuns })
      return performance.now() - start
    },
  }
}
