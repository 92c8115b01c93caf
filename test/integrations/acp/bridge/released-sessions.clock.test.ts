/** What the stream of a session retains once its client has ended the session, but stays connected. */

import { expect, test } from 'vitest'
import { MockAgent } from '../../../support/acp/agent.ts'
import { scene } from '../../../support/acp/bridge.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'

const GRACE_MS = 60_000

/** Sends these requests for one session. Each load brings one update, and `'failed load'` then fails. */
async function after(steps: string[], cursor?: number) {
  const clock = fakeClock()
  const agent: MockAgent = new MockAgent({
    agentCapabilities: { loadSession: true, sessionCapabilities: { close: {}, delete: {}, archive: {} } },
    write({ id, method, params }) {
      if (method === 'session/load') agent.chunk('s', 'text')
      if (params.fails) agent.send({ id, error: { code: -32603, message: 'damaged' } })
      else if (id !== undefined) agent.respond({ id })
    },
  })
  const { initialize } = scene({ authorize: () => 'ada' }, () => agent)
  const connection = await initialize()
  await connection.get()
  const stream = await connection.get('s', cursor)
  for (const [at, step] of steps.entries()) {
    const params = { sessionId: 's', cwd: '/', mcpServers: [], fails: step === 'failed load' }
    const sender = step.startsWith("another's") ? await initialize() : connection
    await sender.post({ id: at + 1, method: `session/${step.split(' ').at(-1)}`, params })
    await clock.pass(100)
  }
  expect(stream.chunks).toContain('text')
  const retained = async () => (await (await connection.get('s', 0)).untilReplayed()).chunks
  return { clock, stream, retained }
}

const ENDS = [
  ['load', 'close'],
  ['load', 'delete'],
  ['load', 'archive'],
  ['load', "another's delete"],
  ['failed load'],
]

test.each(ENDS.flatMap((steps) => [undefined, 0].map((cursor) => ({ steps, cursor }))))(
  'after $steps, a stream with the cursor $cursor stays open and drops its messages',
  async ({ steps, cursor }) => {
    const { clock, stream, retained } = await after(steps, cursor)
    await clock.pass(GRACE_MS + (cursor === undefined ? 0 : 60_000))
    expect(stream.ended).toBe(false)
    expect(await retained()).toEqual([])
  },
)

test('a client can resume within the grace period', async () => {
  const { clock, retained } = await after(['load', 'close'])
  await clock.pass(GRACE_MS - 1000)
  expect(await retained()).toEqual(['text'])
})

test('a client that is away at the end of the grace period can resume, and the messages are dropped later', async () => {
  const { clock, stream, retained } = await after(['load', 'close'])
  await clock.pass(GRACE_MS - 1000)
  stream.disconnect()
  await clock.pass(GRACE_MS - 1000)
  expect(await retained()).toEqual(['text'])
  await clock.pass(GRACE_MS)
  expect(await retained()).toEqual([])
})

test.each(['close', "another's archive"])(
  'a session that was opened again after %s keeps its messages',
  async (end) => {
    const { clock, retained } = await after(['load', end, 'load'])
    await clock.pass(2 * GRACE_MS)
    expect(await retained()).toEqual(['text', 'text'])
  },
)

test('a client with a cursor has time to notice a silent link, besides its grace period', async () => {
  const { clock, retained } = await after(['load', 'close'], 0)
  await clock.pass(GRACE_MS + 30_000)
  expect(await retained()).toEqual(['text'])
})
