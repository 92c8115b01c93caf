/** How long the AI SDK recipe waits for a chat's earlier update. */

import { expect, onTestFinished, test, vi } from 'vitest'
import { settle, until } from '../support/until.ts'
import { chatServer } from './chat-recipe.ts'

test('a save that never returns holds up its chat for 10 seconds', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  const { openTab, savedText, database } = chatServer()
  const hung = vi.spyOn(database, 'save').mockReturnValueOnce(new Promise(() => {}))
  void openTab().chat.sendMessage({ text: 'Q1' })
  await until(() => hung.mock.calls.length > 0)
  const asked = openTab().chat.sendMessage({ text: 'Q2' })
  await vi.advanceTimersByTimeAsync(9_999)
  await settle(20)
  expect(savedText()).toBe('')
  await vi.advanceTimersByTimeAsync(1)
  await asked
  expect(savedText()).toBe('Q2 | A2.')
})
