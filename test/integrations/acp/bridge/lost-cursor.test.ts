import { expect, onTestFinished, test, vi } from 'vitest'
import { scene } from '../../../support/acp/bridge.ts'

test('the bridge names a dropped cursor only for a client that always sends one', async () => {
  const printed = vi.spyOn(console, 'error').mockImplementation(() => {})
  onTestFinished(() => printed.mockRestore())
  const bridge = scene()
  const ours = () => bridge.initialize({}, { _meta: { 'resumable-bus': { reopens: true } } })
  await (await bridge.initialize()).get()
  await (await ours()).get(undefined, 0)
  expect(printed).not.toHaveBeenCalled()
  expect((await (await ours()).get()).status).toBe(200)
  expect(printed.mock.calls).toEqual([[expect.stringContaining('Last-Event-ID')]])
})
