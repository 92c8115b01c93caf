/** A store and a server with the option `snapshot`, through everything that may happen between them. */

import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createStore } from '../../../src/extensions/state/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { sum, textOf } from '../../support/state/sum.ts'
import { SumServer } from '../../support/state/sum-server.ts'
import { settle, until } from '../../support/until.ts'

const RING_SIZE = 6

/** A way to the server that breaks. */
class Path {
  /** Bytes until the present connection breaks. */
  #bytesLeft = Infinity
  #breakNow = () => {}

  constructor(readonly server: SumServer) {}

  cut(afterBytes: number): void {
    this.#bytesLeft = afterBytes
    if (afterBytes === 0) this.#breakNow()
  }

  readonly fetch = async (url: string, init: RequestInit): Promise<Response> => {
    const { bus, snapshot } = this.server
    const response = sseResponse(bus, new Request(url, init), { snapshot, retryMs: 1 })
    this.#bytesLeft = Infinity
    const breaking = new TransformStream<Uint8Array, Uint8Array>({
      start: (controller) => {
        this.#breakNow = () => controller.error(new TypeError('the connection broke'))
      },
      transform: (bytes, controller) => {
        const isWhole = bytes.length <= this.#bytesLeft
        controller.enqueue(bytes.subarray(0, this.#bytesLeft))
        this.#bytesLeft -= bytes.length
        if (!isWhole) controller.error(new TypeError('the connection broke'))
      },
    })
    return new Response(response.body?.pipeThrough(breaking) ?? null, response)
  }
}

type Step = readonly [what: 'publish' | 'cut' | 'restart' | 'lag' | 'settle', count: number]

const steps = fc.array(
  fc.tuple(
    fc.constantFrom<Step[0]>('publish', 'publish', 'publish', 'cut', 'cut', 'restart', 'lag', 'settle'),
    fc.integer({ min: 0, max: 2 * RING_SIZE }),
  ),
  { maxLength: 20 },
)

async function follow(plan: readonly Step[]): Promise<void> {
  const server = new SumServer(RING_SIZE)
  const path = new Path(server)
  const store = createStore('http://test/', { ...sum, fetch: path.fetch, maxRetryMs: 1 })
  const shown = new Set<string>()
  const look = () => shown.add(textOf(store.getSnapshot()))
  store.subscribe(look)
  try {
    for (const [what, count] of plan) {
      if (what === 'publish') server.publish(count)
      else if (what === 'cut') path.cut(count * 20)
      else if (what === 'restart') server.restart()
      else if (what === 'lag') server.lag = count
      else await settle(1)
      await undefined
      look()
    }
    server.lag = undefined
    server.publish(1)
    const last = textOf(server.state)
    const isEqual = () => textOf(store.getSnapshot()) === last && store.status === 'live'
    await until(isEqual, `${last} after ${JSON.stringify(plan)}`)
    expect([...shown].filter((state) => !server.states.has(state))).toEqual([])
  } finally {
    store.close()
  }
}

test('a store has the last state of a bus that had ended before', async () => {
  const server = new SumServer(RING_SIZE)
  server.publish(3)
  server.bus.end()
  const store = createStore('http://test/', { ...sum, fetch: new Path(server).fetch })
  await store.ready
  await until(() => store.status === 'closed')
  expect([store.getSnapshot(), store.error]).toEqual([server.state, undefined])
})

test(
  'a store ends in the state of the server, and shows no state that the server never had',
  () => fc.assert(fc.asyncProperty(steps, follow), runs(100)),
  PROPERTY_TIMEOUT,
)
