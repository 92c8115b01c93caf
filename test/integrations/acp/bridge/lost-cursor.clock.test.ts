import { expect, test } from 'vitest'
import { scene } from '../../../support/acp/bridge.ts'
import { useConsole } from '../../../support/console.ts'

const printed = useConsole()

test('the bridge names a dropped cursor only for a client that always sends one', async () => {
  const bridge = scene()
  const ours = () => bridge.initialize({}, { _meta: { 'resumable-bus': { reopens: true } } })
  await (await bridge.initialize()).get()
  await (await ours()).get(undefined, 0)
  expect(printed).toEqual([])
  expect((await (await ours()).get()).status).toBe(200)
  expect(printed).toEqual([expect.stringContaining('Last-Event-ID')])
})
