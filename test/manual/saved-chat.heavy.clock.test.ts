/** The AI SDK recipe with a database that stalls or fails. */

import { expect, onTestFinished, test, vi } from 'vitest'
import { settle, until } from '../support/until.ts'
import { chatServer, textOf } from './chat-recipe.ts'

test('a question behind a stalled save gets a 503 after 10 seconds, and can be retried once that returns', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  const { openTab, savedText, database } = chatServer()
  const { save } = database
  let resume: (() => void) | undefined
  vi.spyOn(database, 'save').mockImplementationOnce(async (name, messages) => {
    await new Promise<void>((resolve) => (resume = resolve))
    return save(name, messages)
  })
  const stalled = openTab().chat.sendMessage({ text: 'Q1' })
  await until(() => resume !== undefined)

  const { chat } = openTab()
  void chat.sendMessage({ text: 'Q2' })
  await settle(20)
  await vi.advanceTimersByTimeAsync(9_999)
  await settle(20)
  expect(chat.status).toBe('submitted')
  await vi.advanceTimersByTimeAsync(1)
  await until(() => chat.status === 'error')
  expect(chat.error).toMatchObject({ statusCode: 503 })

  const retried = chat.regenerate()
  await settle(20)
  expect(savedText()).toBe('')
  resume?.()
  await Promise.all([stalled, retried])
  expect(savedText()).toBe('Q1 | A1. | Q2 | A2.')
})

test.each([
  ['its cause', new Error('Failed query, params: A1', { cause: new Error('down') }), 'down'],
  [
    'its innermost cause',
    new Error('unsaved', { cause: new Error('params: A1', { cause: new Error('down') }) }),
    'down',
  ],
  ['its message, if its cause has none', new Error('HTTP 503', { cause: new Response() }), 'HTTP 503'],
  ['its message', { message: 'denied', details: 'A1' }, 'denied'],
  ['its code', Object.assign(new AggregateError([]), { code: 'ECONNREFUSED' }), 'ECONNREFUSED'],
  ['200 characters', new Error('x'.repeat(1000)), 'x'.repeat(200)],
])('a save that fails after Stop is logged with only %s', async (_, error, reason) => {
  using print = vi.spyOn(console, 'error').mockImplementation(() => {})
  const { openTab, database } = chatServer()
  const { chat, stop } = openTab()
  void chat.sendMessage({ text: 'Q1 slow' })
  await until(() => chat.messages.map(textOf).includes('A1'))
  vi.spyOn(database, 'save').mockRejectedValueOnce(error)
  await stop()
  await expect.poll(() => print.mock.calls).toEqual([['A response could not be saved:', reason]])
})
