/* In a process of its own, since all tests of a process share the rate limit of warnings. */

import { expect, onTestFinished, test, vi } from 'vitest'
import { notification, readAll, start } from './agents.ts'

test('a message beside other text is skipped, with one warning that does not quote it', async () => {
  const printed = vi.spyOn(console, 'error').mockImplementation(() => {})
  onTestFinished(() => printed.mockRestore())
  const json = JSON.stringify(notification('secret'))
  const messagesIn = async (...lines: string[]) =>
    (await readAll(start(`console.log(${JSON.stringify(lines.join('\n'))})`).reader)).messages

  expect(await messagesIn('Starting…', `{"level":20,"sent":${json}}`, `\x07${json}`)).toHaveLength(1)
  expect(printed).not.toHaveBeenCalled()
  expect(await messagesIn(`Indexing...${json}`, `\x1b[2m${json}\x1b[0m`)).toEqual([])
  expect(printed).toHaveBeenCalledExactlyOnceWith(expect.stringContaining('to stderr'))
  expect(`${printed.mock.calls}`).not.toMatch(/secret|Indexing/)
})
