import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, onTestFinished, test } from 'vitest'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { command, keyed, MARK } from '../../support/fetch/requests.ts'

test('a run that another request stops is aborted in its own async context', async () => {
  const context = new AsyncLocalStorage()
  onTestFinished(() => context.disable())
  const seen: unknown[] = []
  const note = () => void seen.push(context.getStore())
  const route = resumable(({ signal }) => {
    signal.addEventListener('abort', note)
    return new Response(new ReadableStream({ cancel: note }))
  })
  const first = await context.run('starter', () => route(keyed(command('start'))))
  await context.run('stopper', () => route(keyed(command('stop', MARK, first))))
  expect(seen).toEqual(['starter', 'starter'])
})
