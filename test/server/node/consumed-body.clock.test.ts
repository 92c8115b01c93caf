/** What is printed if middleware has read a request's body, and kept it to itself. */

import { createServer } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { expect, onTestFinished, test, vi } from 'vitest'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { type FetchHandler, toNodeHandler } from '../../../src/server/node/index.ts'
import { listen } from '../../support/http/write-rules.ts'

const echo = async (request: Request) => new Response(await request.text())

// Each error has its own name or origin, since one kind is printed only once per minute.
test.each<[string, FetchHandler, boolean, boolean]>([
  ['a handler that reads the body', echo, true, true],
  ['nameOf', resumable(echo, { ownerOf: () => 'ann', nameOf: (request) => request.text() }), true, true],
  ["a handler's own bug", (request) => (request as never as { user: { id: never } }).user.id, true, false],
  [
    'a handler that reads the body twice',
    (request) => request.text().then(() => new Response(request.clone().body)),
    false,
    false,
  ],
])(
  'the error of %s names req.body only if middleware is the cause',
  async (_, handler, readsFirst, isNamed) => {
    const printed = vi.spyOn(console, 'error').mockImplementation(() => {})
    onTestFinished(() => printed.mockRestore())
    const { port } = await listen(
      createServer(async (req, res) => {
        if (readsFirst) await buffer(req)
        await toNodeHandler(handler)(req, res)
      }),
    )
    const headers = { 'idempotency-key': 'k', cookie: 'ada' }
    await fetch(`http://127.0.0.1:${port}/`, { method: 'POST', headers, body: 'text' })
    expect(printed.mock.calls.map(([line]) => line.includes('req.body'))).toEqual([isNamed])
  },
)
