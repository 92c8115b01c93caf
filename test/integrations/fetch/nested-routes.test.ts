/** A page that joins a run sends GETs without a key, which must pass through any `resumable` in front of `replay`. */

import { expect, test } from 'vitest'
import { type Resumable, resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { scripted, textReader } from '../../support/fetch/answers.ts'
import { fetchWire } from '../../support/fetch/wire.ts'
import { until } from '../../support/until.ts'

const URL = 'http://host/chat'
const OPTIONS = { ownerOf: () => 'ann', nameOf: () => 'chat' }

type Handler = (request: Request) => Response

function wrappedRouter(handler: Handler) {
  const site: Resumable<[]> = resumable(
    (request) => (request.method === 'GET' ? site.replay(request, 'chat') : handler(request)),
    OPTIONS,
  )
  return site
}

function proxy(handler: Handler) {
  const api = resumable(handler, OPTIONS)
  return resumable((request) => (request.method === 'GET' ? api.replay(request, 'chat') : api(request)))
}

test.each([
  ['a wrapped router', wrappedRouter],
  ['a proxy', proxy],
])('a joined page resumes and stops through %s', async (_, deploy) => {
  const { calls, handler } = scripted()
  const site = deploy(handler)
  await resumingFetch({ fetch: fetchWire(site, () => ({})).fetch })(URL, { method: 'POST', body: 'question' })
  calls[0]?.write('one two')

  const fates = [{ cutAt: 4 }]
  const page = resumingFetch({ fetch: fetchWire(site, () => fates.shift() ?? {}).fetch })
  const reader = textReader(await page(URL))
  expect([await reader.next(), await reader.next()]).toEqual(['one ', 'two'])
  await page.stop()
  await until(() => calls[0]?.request.signal.aborted === true)
  expect(calls).toHaveLength(1)
})
