/** Both ends of a WebSocket send at once, through an unreliable network. */

import { describe, expect, it } from 'vitest'
import type { MessageStream } from '../../../../src/integrations/acp/index.ts'
import { type Message, permission, update } from '../../../support/acp/agent.ts'
import { SocketClient, socketScene } from '../../../support/acp/socket.ts'
import { type Draw, drawFate, drawFrom, type Fate } from '../../../support/network/chaos-plan.ts'
import { chaosProxy } from '../../../support/network/chaos-proxy.ts'
import { PROPERTY_TIMEOUT, runs } from '../../../support/runs.ts'
import { settle, until } from '../../../support/until.ts'
import { inBatches } from '../in-batches.ts'

/** How many updates the agent sends, and how many notes and requests the client. */
const UPDATES = 300
const NOTES = 40

/** About as many bytes as the bridge sends. */
const BYTES = 60_000

/** The response to `initialize` fits in this. A socket that is dropped before it cannot be resumed. */
const INITIALIZE_BYTES = 600

const numbers = (count: number) => Array.from({ length: count }, (_, n) => n)

/** Sends updates as fast as the bridge reads, and a request with every tenth. Records what it receives. */
class TalkingAgent {
  readonly stream: MessageStream
  readonly notes: number[] = []
  readonly requests: number[] = []
  readonly responses: unknown[] = []
  readonly #send: (message: Message) => Promise<void>

  constructor() {
    const out = new TransformStream<Message, Message>()
    const writer = out.writable.getWriter()
    this.#send = (message) => writer.write({ jsonrpc: '2.0', ...message }).catch(() => {})
    this.stream = {
      readable: out.readable,
      writable: new WritableStream<Message>({ write: (message) => this.#receive(message) }),
    }
  }

  #receive({ id, method, params }: Message): void {
    if (method === undefined) this.responses.push(id)
    else if (method === 'initialize') void this.#send({ id, result: { protocolVersion: 1 } })
    else if (method === 'session/new') void this.#send({ id, result: { sessionId: 's' } })
    else if (method === '_test/note') this.notes.push(params.n)
    else if (method === '_test/talk') void this.#talk()
    else {
      this.requests.push(params.n)
      void this.#send({ id, result: params })
    }
  }

  async #talk(): Promise<void> {
    for (const n of numbers(UPDATES)) {
      await this.#send({ method: 'session/update', params: update('s', `${n}`) })
      if (n % 10 > 0) continue
      await this.#send({
        id: `permission ${n}`,
        method: 'session/request_permission',
        params: permission('s'),
      })
    }
  }
}

/** Fates that mean nothing to a socket, or would let an old handshake take the connection from a newer socket. */
const WAYS_OF_HTTP = /^(late|clean end)$/

/** Drops three of four sockets, up to a random count. The first one lives until it can be resumed. */
function dropping(draw: Draw): () => Fate | undefined {
  let left = 1 + draw(8)
  let isFirst = true
  return () => {
    const mustLive = isFirst
    isFirst = false
    if (left === 0 || draw(4) === 0) return undefined
    left--
    const drawn = drawFate(draw, BYTES)
    const fate: Fate = {
      ...drawn,
      place: 'anywhere',
      way: WAYS_OF_HTTP.test(drawn.way) ? 'reset' : drawn.way,
    }
    if (mustLive) return { ...fate, from: fate.from + INITIALIZE_BYTES }
    // A handshake that is stalled or silent would only make the test wait.
    return draw(4) === 0 ? { ...fate, place: 'before the head', way: 'reset' } : fate
  }
}

const { numRuns } = runs(25)

describe('a WebSocket through an unreliable network', () => {
  it('delivers each message once and in order, in both directions', {
    timeout: PROPERTY_TIMEOUT,
  }, async () => {
    let disconnects = 0
    await inBatches(numbers(numRuns), async (seed) => {
      let agent!: TalkingAgent
      const { port } = await socketScene({ heartbeatMs: 20 }, () => {
        agent = new TalkingAgent()
        return agent
      })
      const proxy = await chaosProxy(port, dropping(drawFrom(seed)))
      const client = new SocketClient(`${proxy.url}acp`, {
        retryMs: 1,
        maxRetryMs: 20,
        idleTimeoutMs: 200,
      })
      await client.initialize()
      await client.request('session/new')
      await client.send({ method: '_test/talk' })
      const responded = new Set<unknown>()
      const grantPermissions = async () => {
        for (const { id, method } of client.received) {
          if (method !== 'session/request_permission' || responded.has(id)) continue
          responded.add(id)
          await client.send({ id, result: { outcome: { outcome: 'selected', optionId: 'yes' } } })
        }
      }
      for (const n of numbers(NOTES)) {
        await client.send({ method: '_test/note', params: { n } })
        await client.send({ id: `request ${n}`, method: '_test/request', params: { n } })
        await grantPermissions()
        await settle(1)
      }
      const isComplete = () =>
        client.texts.length >= UPDATES && client.received.some(({ id }) => id === `request ${NOTES - 1}`)
      await until(isComplete, `seed ${seed}`)
      await grantPermissions()
      await until(() => agent.responses.length >= UPDATES / 10, `the responses of seed ${seed}`)
      await settle(5)

      const expected = numbers(NOTES)
      expect(client.texts, `seed ${seed}`).toEqual(numbers(UPDATES).map(String))
      expect([agent.notes, agent.requests], `seed ${seed}`).toEqual([expected, expected])
      const responses = client.received.filter(({ id, result }) => result && `${id}`.startsWith('request'))
      expect(
        responses.map(({ result }) => result.n),
        `seed ${seed}`,
      ).toEqual(expected)
      const permissions = client.received.filter(({ method }) => method === 'session/request_permission')
      expect(permissions, `seed ${seed}`).toHaveLength(UPDATES / 10)
      expect(agent.responses, `seed ${seed}`).toEqual(permissions.map(({ id }) => id))
      await client.close()
      disconnects += proxy.cuts
    })
    expect(disconnects).toBeGreaterThan(numRuns)
  })
})
