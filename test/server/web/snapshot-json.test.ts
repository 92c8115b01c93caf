import { expect, test } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'

function scene() {
  const diagnostics: unknown[] = []
  const bus = new EventBus({ onDiagnostic: (diagnostic) => diagnostics.push(diagnostic) })
  bus.end()
  const send = (data: unknown) =>
    sseResponse(bus, new Request('http://host/'), { snapshot: () => ({ data, lastEventId: 0 }) }).text()
  return { diagnostics, send }
}

test('a state that JSON changes is sent, and reported once', async () => {
  const { diagnostics, send } = scene()
  for (const id of [1, 2]) expect(await send({ ids: new Set([id]) })).toContain('{"ids":{}}')
  expect(diagnostics).toMatchObject([{ error: { code: 'state_not_json' } }])
})

test('a state may be nested 1,024 levels deep', async () => {
  const { diagnostics, send } = scene()
  const nested = (depth: number) => JSON.parse('['.repeat(depth) + ']'.repeat(depth))
  expect(await send(nested(1024))).toContain('event: snapshot')
  expect(await send(nested(1025))).toContain('snapshot_failed')
  expect(diagnostics).toMatchObject([{ error: { code: 'too_deep' } }])
})
