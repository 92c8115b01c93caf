import { expect, test, vi } from 'vitest'
import { scene } from '../../../support/acp/bridge.ts'
import { clientOf, isChunk, isResponseTo, prompt, texts } from '../../../support/acp/client.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle } from '../../../support/until.ts'

test('a turn continues across handovers, which its client does not notice', async () => {
  fakeClock()
  const found = scene({ maxDurationMs: 1000 })
  const onRetry = vi.fn()
  const client = clientOf(found, { onRetry })
  const session = await client.start()
  await client.send(prompt(session, 'turn'))
  const chunks = Array.from({ length: 10 }, (_, n) => `${n}`)
  for (const text of chunks) {
    found.agents[0]?.chunk(session, text)
    await vi.advanceTimersByTimeAsync(450)
    await settle()
  }
  found.agents[0]?.send({ id: found.agents[0].received.at(-1)?.id, result: { stopReason: 'end_turn' } })
  await client.receives(isResponseTo('turn'))
  await vi.advanceTimersByTimeAsync(2000)
  await settle()
  expect(texts(client.received)).toEqual(chunks)
  expect(client.received.filter((message) => !isChunk(message)).map(({ id }) => id)).toHaveLength(3)
  expect(client.sent.filter((line) => line.startsWith(`GET ${session}`)).length).toBeGreaterThan(4)
  expect(onRetry).not.toHaveBeenCalled()
})

test('a stream without a cursor is not limited', async () => {
  fakeClock()
  const connection = await scene({ maxDurationMs: 1000 }).initialize()
  const reader = await connection.get()
  await vi.advanceTimersByTimeAsync(5000)
  await settle()
  expect(reader.ended).toBe(false)
})
