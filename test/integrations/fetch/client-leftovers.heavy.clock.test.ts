import { expect, onTestFinished, test, vi } from 'vitest'
import { resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { pass } from '../../support/clock.ts'
import { expectNoLeftovers } from '../../support/leftovers.ts'

test('a client forgets the least recently used URLs, and a call keeps nothing of its failed attempts', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
  onTestFinished(() => void vi.useRealTimers())
  const client = resumingFetch({
    assumeResumable: true,
    giveUpMs: Infinity,
    async fetch(url, init) {
      if (url === '/offline' || init?.cache === 'reload') throw new TypeError('offline')
      if (url === '/foreign') return new Response(null, { status: 204 })
      return url === '/cut' ? new Response('', { headers: { 'resumable-run': 'run1' } }) : Response.error()
    },
  })
  for (let n = 0; n < 1200; n++) await client(n % 600 === 0 ? '/foreign' : `/old/${n}`)
  // This URL is still known to be foreign, so its request is not retried.
  await expect(client('/foreign', { cache: 'reload' })).rejects.toThrow('offline')
  const calls = Promise.allSettled([client('/offline'), (await client('/cut')).text()])
  await expectNoLeftovers((round) => Promise.all([client(`/new/${round}`), pass(5000)]))
  await client.stop()
  expect(await calls).toMatchObject(Array(2).fill({ reason: { code: 'run_stopped' } }))
})
