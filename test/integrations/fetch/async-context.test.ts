import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, onTestFinished, test } from 'vitest'
import { createSqliteBus } from '../../../src/backends/sqlite/index.ts'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { command, keyed, MARK } from '../../support/fetch/requests.ts'
import { Watched } from '../../support/garbage.ts'
import { TestFile } from '../../support/sqlite/bus.ts'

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

test.each(['memory', 'SQLite'])(
  'a finished run in %s does not keep the async context of its request',
  async (backend) => {
    const context = new AsyncLocalStorage()
    onTestFinished(() => context.disable())
    const { source } = TestFile.forTest()
    const open = backend === 'memory' ? undefined : (key: string) => createSqliteBus({ ...source, key })
    const route = resumable(() => new Response('done'), { open })
    const ask = async (key: string) => (await route(keyed({ 'idempotency-key': key }))).text()
    await ask('first')
    const watched = new Watched()
    for (const key of 'abc') await context.run(watched.payload(), ask, key)
    await ask('last')
    expect(await watched.alive()).toEqual([])
    await route.drain()
  },
)
