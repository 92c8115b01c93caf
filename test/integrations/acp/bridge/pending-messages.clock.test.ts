import { beforeEach, describe, expect, test, vi } from 'vitest'
import { type Message, MockAgent } from '../../../support/acp/agent.ts'
import { INITIALIZE, JSON_HEADERS, scene } from '../../../support/acp/bridge.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, SETUPS, setupsOf } from '../support/deployment.ts'
import { SESSION } from '../support/model-agent.ts'
import { deploy, passSeconds } from '../support/scenes.ts'
import { rawSocket } from './raw-socket.ts'

// As in a heap of 16 MiB: a message may have 256 KiB, and pending ones take up to 2 MiB, at three bytes for each character.
vi.mock(import('../../../../src/core/memory/heap.ts'), async (original) => ({
  ...(await original()),
  memoryLimit: () => 4 * 2 ** 20,
}))

beforeEach(() => void fakeClock())

const LARGE = 'x'.repeat(250_000)
const TOO_MANY = {
  error: { message: expect.stringContaining('2097152 bytes'), data: { code: 'too_many_requests' } },
}

describe.each(SETUPS)('in version $version over $transport', (setup) => {
  /** Its agent responds to `_work` only when told to. */
  async function busy(options = {}) {
    const { site, agent } = deploy(setup, options)
    agent.intercept = ({ method }) => method === '_work'
    const page = await site.create()
    async function work(data: unknown = LARGE): Promise<unknown> {
      const response = page.request('_work', { data })
      return Promise.race([response, flush().then(() => 'pending')])
    }
    return { site, agent, page, work }
  }

  test('maxBodyBytes follows the heap unless it is set, and a refusal names it', async () => {
    const message = expect.stringContaining('maxBodyBytes (262144 bytes)')
    expect(await (await busy()).work(LARGE + LARGE)).toMatchObject({ error: { message } })
    expect(await (await busy({ limits: { maxBodyBytes: Infinity } })).work(LARGE.repeat(8))).toBe('pending')
  })

  test('a request that does not fit fails, a short one passes, and a response makes room', async () => {
    const { agent, work } = await busy()
    expect([await work(), await work(), await work()]).toMatchObject(['pending', 'pending', TOO_MANY])
    expect([await work('x'.repeat(190_000)), await work('x'.repeat(20_000))]).toEqual(['pending', 'pending'])
    expect(await work('x'.repeat(20_000))).toMatchObject(TOO_MANY)
    agent.send({ id: agent.calls('_work')[0].id, result: {} })
    await flush()
    expect(await work()).toBe('pending')
  })

  test('objects count for more than their text', async () => {
    const { work } = await busy()
    const objects = Array.from({ length: 20_000 }, () => ({}))
    expect([await work(objects), await work(objects)]).toMatchObject(['pending', TOO_MANY])
  })

  test('bridges share the limit, and one that closes makes room', async () => {
    const [first, second] = [await busy(), await busy()]
    expect([await first.work(), await first.work(), await second.work()]).toMatchObject([
      'pending',
      'pending',
      TOO_MANY,
    ])
    await first.site.close()
    expect(await second.work()).toBe('pending')
  })

  test('a large response reaches the agent at the limit, and takes no room afterward', async () => {
    const { agent, page, work } = await busy()
    await work()
    for (const isFull of [false, true]) {
      if (isFull) expect(await work()).toBe('pending')
      const id = agent.request('_read', { sessionId: SESSION })
      await flush()
      page.respond({ text: LARGE })
      await flush()
      expect(agent.responsesTo(id)).toHaveLength(1)
    }
  })

  test("an agent's initialize counts for as long as it runs, and that of a client that joins does not", async () => {
    const { site } = deploy(setup)
    const hello = { _meta: { data: LARGE } }
    for (const query of ['?a', '?a', '?a', '?b']) await site.connect({ hello, query })
    const refused = site.connect({ hello, query: '?c', stream: { maxRetries: 0 } })
    refused.catch(() => {})
    await passSeconds(1)
    expect([site.agent.signals.length, site.pages.at(-1)?.errors.length]).toEqual([2, 1])
  })
})

test.each(setupsOf(1))(
  'a queued prompt that leaves with its client makes room, over $transport',
  async (setup) => {
    const { site } = deploy(setup, { authorize: () => true })
    const first = await site.create()
    void first.prompt('go')
    for (const _ of [1, 2, 3]) {
      const storage = new Map(first.options.storage)
      const second = await site.join({ storage })
      const response = second.prompt(LARGE)
      expect(await Promise.race([response, flush().then(() => 'pending')])).toBe('pending')
      await second.close()
      await flush()
    }
  },
)

test.each(setupsOf(1))('of a running prompt, only the text counts, over $transport', async (setup) => {
  const { site, agent } = deploy(setup)
  const page = await site.create()
  const image = { type: 'image', data: LARGE }
  const text = { type: 'text', text: LARGE }
  const responses = []
  for (const block of [image, image, image, text, text, text]) {
    const response = page.request('session/prompt', { sessionId: SESSION, prompt: [block] })
    responses.push(await Promise.race([response, flush().then(() => 'pending')]))
  }
  expect(responses).toMatchObject([...Array(5).fill('pending'), TOO_MANY])
  agent.finish()
})

describe('with agents that have stopped reading', () => {
  const notification = JSON.stringify({ jsonrpc: '2.0', method: '_note', params: { LARGE } })

  function stalled(options = {}) {
    const reads: (() => void)[] = []
    const write = ({ method }: Message) =>
      method === '_note' ? new Promise<void>((resolve) => reads.push(resolve)) : undefined
    return { server: scene(options, () => new MockAgent({ write })), reads }
  }

  test('a socket is paused before the limit, and closed at it unless its agent is waiting for a modest message', async () => {
    const { server, reads } = stalled()
    const sockets = []
    let write = (_: string) => {}
    for (const _ of [1, 2, 3]) {
      const { socket, ...client } = await rawSocket(server, JSON.stringify(INITIALIZE))
      write = client.write
      sockets.push(Object.assign(socket, { pause: vi.fn(), resume: vi.fn(), close: vi.fn() }))
      write(notification)
      await flush()
    }
    expect(sockets.map(({ pause, close }) => [pause.mock.calls.length, close.mock.calls])).toEqual([
      [0, []],
      [1, []],
      [1, []],
    ])
    write(notification)
    await flush()
    expect(sockets[2]?.close.mock.calls).toEqual([[1013, expect.stringContaining('2097152 bytes')]])
    expect(sockets[1]?.resume).not.toHaveBeenCalled()
    reads[1]?.()
    await flush()
    expect(sockets[1]?.resume).toHaveBeenCalled()
  })
})

test.each([
  [{}, 12, true],
  [{ maxBodyBytes: 2 ** 22 }, 12, false],
])('with the limits %j, %i stalled uploads have one refused: %s', async (limits, count, isRefused) => {
  const { bridge } = scene({ limits })
  const statuses: number[] = []
  for (let n = 0; n < count; n++) {
    const body = new ReadableStream({
      start: (controller) => controller.enqueue(new TextEncoder().encode(LARGE)),
    })
    const init = { method: 'POST', headers: JSON_HEADERS, body, duplex: 'half' }
    void bridge
      .handleRequest(new Request('http://host/acp', init))
      .then(({ status }) => statuses.push(status))
  }
  await flush()
  expect([...new Set(statuses)]).toEqual(isRefused ? [503] : [])
})
