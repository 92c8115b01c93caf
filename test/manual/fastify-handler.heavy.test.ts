import Fastify from 'fastify'
import { expect, onTestFinished, test } from 'vitest'
import { resumable, resumingFetch } from '../../src/integrations/fetch/index.ts'
import * as node from '../../src/server/node/index.ts'
import { scripted, textReader } from '../support/fetch/answers.ts'
import { evaluate, printedWith } from '../support/manual/printed.ts'

test("the Fastify adapter of Frameworks passes on the reply's headers and the parsed body", async () => {
  const { callHandler } = evaluate<{ callHandler(...args: unknown[]): Promise<void> }>(
    printedWith('integrations/frameworks.md', 'callHandler'),
    { 'resumable-bus/node': node },
  )
  const { calls, handler } = scripted()
  const chat = resumable(handler)
  const app = Fastify({ forceCloseConnections: true })
    .addHook('onRequest', async (_, reply) => void reply.header('access-control-allow-origin', '*'))
    .post('/', (request, reply) => callHandler(chat, request, reply))
  onTestFinished(() => app.close())
  const seen: string[] = []
  const send = resumingFetch({
    async fetch(url, init) {
      const response = await fetch(url, init)
      seen.push(`${response.status} ${response.headers.get('access-control-allow-origin')}`)
      return response
    },
  })
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"a":1}' }
  const reader = textReader(await send(await app.listen({ port: 0, host: '127.0.0.1' }), init))
  app.server.closeAllConnections()
  calls[0]?.write('word')
  expect([await reader.next(), await calls[0]?.request.json()]).toEqual(['word', { a: 1 }])
  await send.stop()
  expect(seen).toEqual(['200 *', '206 *', '204 *'])
})
