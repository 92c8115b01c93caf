/** Ignoring a misspelled guard would serve everything to everyone. */

import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { EventBus, followBus, readHistory } from '../../src/index.ts'
import { createAcpBridge } from '../../src/integrations/acp/index.ts'
import { resumable } from '../../src/integrations/fetch/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'

const guard = () => true
const bridge = (options: object) => createAcpBridge({ connectAgent: guard as never, ...options }).close()

const CALLS: [name: string, typos: string[], call: (options: object) => unknown][] = [
  ['subscribe', ['filters', 'fitler'], (options) => new EventBus().subscribe(options)],
  ['followBus', ['Filter'], (options) => followBus(new EventBus(), options)],
  ['readHistory', ['filtr'], (options) => readHistory(new EventBus(), options)],
  [
    'sseResponse',
    ['filters'],
    (options) => sseResponse(new EventBus(), new Request('http://host/'), options),
  ],
  ['resumable', ['ownerof', 'owner', 'onwerOf'], (options) => resumable(() => new Response(), options)],
  ['createAcpBridge', ['authorise', 'allowedOrigin', 'allowed_hosts'], bridge],
]

describe.each(CALLS)('%s', (_, typos, call) => {
  it.each(typos)('refuses %s, each time', async (typo) => {
    for (const _ of [1, 2]) {
      await expect(async () => call({ [typo]: guard })).rejects.toMatchObject({
        code: 'invalid_argument',
        message: expect.stringContaining(`"${typo}". Did you mean`),
      })
    }
  })
})

it('only warns of a near miss beside the guard itself', () => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  new EventBus().subscribe({ filter: guard, ...{ filterz: [] } })
  expect(warn).toHaveBeenCalledOnce()
})

it('ignores a near miss of a guard that the function lacks', () => {
  expect(() => new EventBus().subscribe({ ...{ authorise: guard }, label: 'a' })).not.toThrow()
})
