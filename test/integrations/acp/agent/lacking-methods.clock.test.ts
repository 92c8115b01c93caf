/** How long one client's error waits for another client, as .github/contributing/acp-routing.md summarizes it. */

import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { Deployment, flush, SETUPS, type Setup } from '../support/deployment.ts'
import type { Page } from '../support/page.ts'

const PROBE = '_agent/probe'
const PERMISSION = 'session/request_permission'
const REFUSAL = { error: { code: -32601, message: 'Method not found' } }
const FAILURE = { error: { code: -32603, message: 'Internal error' } }
const RESULT = { result: {} }
const PHONE = { clientInfo: { name: 'phone', version: '1' } }

beforeEach(() => void fakeClock())

/** Two pages in one session, and what each adds to `initialize`. */
async function start(setup: Setup, otherHello: object = {}, hello: object = {}) {
  const site = new Deployment(setup)
  onTestFinished(() => site.close())
  const [page, other] = [await site.create({ hello }), await site.join({ hello: otherHello })]

  /** The agent sends a request, and these pages respond in order. Returns its ID. */
  async function ask(responses: [Page, object][], method = PROBE, params = {}) {
    const id = site.agent.request(method, params)
    await flush()
    for (const [responder, response] of responses) {
      responder.send({ id, ...response })
      await flush()
    }
    return id
  }

  /** `page` responds with an error. Returns the milliseconds until the agent has it, or 'long'. */
  async function waitOf({ response = REFUSAL, method = PROBE, params = {}, from = page } = {}) {
    const id = await ask([[from, response]], method, params)
    let elapsed = 0
    for (const ms of [0, 999, 1, 5000]) {
      await passWithTurns(ms)
      elapsed += ms
      if (site.agent.responsesTo(id).length === 0) continue
      expect(site.agent.responsesTo(id)).toMatchObject([response])
      return elapsed
    }
    return 'long'
  }

  /** `other` responds to a request, and then `page` refuses it. */
  const teach = (response: object, method = PROBE) =>
    ask(
      [
        [other, response],
        [page, REFUSAL],
      ],
      method,
    )

  async function disconnect() {
    other.network.goOffline()
    await flush()
  }

  return { site, page, other, ask, waitOf, teach, disconnect }
}

describe.each(SETUPS)('version $version over $transport', (setup) => {
  describe('for a client that has only ever refused the method, an error', () => {
    test.each([REFUSAL, FAILURE])(
      'with $error.code does not wait if it is disconnected',
      async (response) => {
        const { teach, disconnect, waitOf } = await start(setup, PHONE)
        await teach(REFUSAL)
        await disconnect()
        expect(await waitOf({ response })).toBe(0)
      },
    )

    test('waits for 1 s if it looks connected, and then cancels its request', async () => {
      const { other, teach, waitOf } = await start(setup, PHONE)
      await teach(REFUSAL)
      expect(await waitOf()).toBe(1000)
      expect(other.received.at(-1).method).toBe('$/cancel_request')
    })

    test('loses to a result within that second', async () => {
      const { site, page, other, ask, teach } = await start(setup)
      await teach(REFUSAL)
      const id = await ask([[page, REFUSAL]])
      await passWithTurns(999)
      other.send({ id, ...RESULT })
      await passWithTurns(2000)
      expect(site.agent.responsesTo(id)).toMatchObject([RESULT])
    })

    test('does not wait if its refusal came after the request was settled', async () => {
      const { page, other, ask, disconnect, waitOf } = await start(setup, PHONE)
      await ask([
        [page, RESULT],
        [other, REFUSAL],
      ])
      await disconnect()
      expect(await waitOf({ response: FAILURE })).toBe(0)
    })

    test('still waits for a third client', async () => {
      const { site, teach, disconnect, waitOf } = await start(setup)
      await teach(REFUSAL)
      await disconnect()
      await site.join()
      expect(await waitOf()).toBe('long')
    })
  })

  describe('a refusal does not wait for a disconnected client of the same program that has never responded', () => {
    test.each([{}, { sessionId: undefined }])('to a request with %o', async (params) => {
      const { disconnect, waitOf } = await start(setup)
      await disconnect()
      expect(await waitOf({ params })).toBe(0)
    })

    test('after a reload', async () => {
      const { site, page, other, waitOf } = await start(setup)
      await other.close()
      expect(await waitOf({ from: await site.reload(page) })).toBe(0)
    })

    test('whatever its _meta and the order of its keys', async () => {
      const reordered = { _meta: { tab: 2 }, clientInfo: { version: '1', name: 'phone' } }
      const { disconnect, waitOf } = await start(setup, reordered, PHONE)
      await disconnect()
      expect(await waitOf()).toBe(0)
    })
  })

  describe('an error waits', () => {
    test('for a disconnected client of another program, which has refused only another method', async () => {
      const { teach, disconnect, waitOf } = await start(setup, PHONE)
      await teach(REFUSAL, '_agent/other')
      await disconnect()
      expect(await waitOf()).toBe('long')
    })

    test('for a disconnected client of the same program, unless it is a refusal', async () => {
      const { disconnect, waitOf } = await start(setup)
      await disconnect()
      expect(await waitOf({ response: FAILURE })).toBe('long')
    })

    test('for a connected client of the same program, even if that then disconnects and another leaves', async () => {
      const { site, page, ask, disconnect } = await start(setup)
      const third = await site.join()
      const id = await ask([[page, REFUSAL]])
      await disconnect()
      await third.close()
      await passWithTurns(5000)
      expect(site.agent.responsesTo(id)).toEqual([])
    })

    test.each([[[RESULT, REFUSAL]], [[REFUSAL, FAILURE]]])(
      'for a client that has sent %j',
      async (responses) => {
        const { teach, disconnect, waitOf } = await start(setup)
        for (const response of responses) await teach(response)
        await disconnect()
        expect(await waitOf()).toBe('long')
      },
    )

    test('for a client whose result came after the request was settled', async () => {
      const { page, other, ask, disconnect, waitOf } = await start(setup)
      await ask([
        [page, RESULT],
        [other, RESULT],
      ])
      await disconnect()
      expect(await waitOf()).toBe('long')
    })

    test('for every client in a permission request', async () => {
      const { teach, disconnect, waitOf } = await start(setup)
      await teach(REFUSAL, PERMISSION)
      expect(await waitOf({ method: PERMISSION })).toBe('long')
      await disconnect()
      expect(await waitOf({ method: PERMISSION })).toBe('long')
    })
  })
})

test('an error waits for a client of the same program that has yet to open its first stream', async () => {
  const { site, other, waitOf } = await start({ version: 1, transport: 'HTTP' })
  await other.close()
  const params = { protocolVersion: 1, clientCapabilities: {} }
  const body = JSON.stringify({ jsonrpc: '2.0', id: 0, method: 'initialize', params })
  const headers = { 'content-type': 'application/json' }
  await site.bridge.handleRequest(new Request('http://host/acp', { method: 'POST', headers, body }))
  expect(await waitOf({ params: { sessionId: undefined } })).toBe('long')
})

describe('beyond what the bridge remembers, an error waits', () => {
  const setup: Setup = { version: 1, transport: 'WebSocket' }

  test('for the 257th method', async () => {
    const { teach, disconnect, waitOf } = await start(setup)
    for (let n = 1; n <= 257; n++) await teach(REFUSAL, `_${n}`)
    await disconnect()
    expect([await waitOf({ method: '_1' }), await waitOf({ method: '_257' })]).toEqual([0, 'long'])
  })

  test('for a method with a long name', async () => {
    const { teach, disconnect, waitOf } = await start(setup)
    const method = '_'.repeat(257)
    await teach(REFUSAL, method)
    await disconnect()
    expect(await waitOf({ method })).toBe('long')
  })

  test('for a client with long parameters', async () => {
    const hello = { clientInfo: { name: 'x'.repeat(16_384), version: '1' } }
    const { disconnect, waitOf } = await start(setup, hello, hello)
    await disconnect()
    expect(await waitOf()).toBe('long')
  })

  test('for a client that refuses 256 requests late', async () => {
    const { page, other, ask, disconnect, waitOf } = await start(setup, PHONE)
    const id = await ask([[page, RESULT]])
    for (let n = 0; n < 256; n++) await ask([[page, RESULT]], '_agent/other')
    other.send({ id, ...REFUSAL })
    await flush()
    await disconnect()
    expect(await waitOf()).toBe('long')
  })
})
