import { describe, expect, test } from 'vitest'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { scripted, textReader } from '../../support/fetch/answers.ts'
import { fetchWire } from '../../support/fetch/wire.ts'

const URL = 'http://host/chat'
const MARK = '0123456789abcdef'

const ownerOf = (request: Request) => request.headers.get('cookie') ?? undefined

function ask(owner: string, more: Record<string, string> = {}, body?: string) {
  const headers = { 'idempotency-key': 'k', cookie: owner, ...more }
  return new Request(URL, { method: 'POST', headers, body: body ?? null })
}

describe('to another owner', () => {
  test('a run is 404 to read and to stop, and a key is their own', async () => {
    const { calls, handler } = scripted()
    const wrapped = resumable(handler, { ownerOf })
    await wrapped(ask('ann', {}, 'question'))
    const resume = { 'resumable-run': `resume ${MARK}`, range: 'bytes=0-99' }
    expect((await wrapped(ask('bob', resume))).status).toBe(404)
    expect((await wrapped(ask('bob', { 'resumable-run': `stop ${MARK}` }))).status).toBe(404)
    expect((await wrapped(ask('ann', resume))).status).toBe(206)
    expect(calls[0]?.request.signal.aborted).toBe(false)

    await wrapped(ask('cid', {}, 'another'))
    expect(calls).toHaveLength(2)
  })

  test('a name is 404 to read and to stop, and so is the id of its run', async () => {
    const { calls, handler } = scripted()
    const wrapped = resumable(handler, { ownerOf, nameOf: async (request) => `chat-${await request.text()}` })
    await wrapped(ask('ann', {}, '1'))
    const get = (owner: string, order = `start ${MARK}`) =>
      new Request(URL, { headers: { cookie: owner, 'resumable-run': order } })
    const own = await wrapped.replay(get('ann'), 'chat-1')
    expect(own.status).toBe(200)
    expect((await wrapped.replay(get('bob'), 'chat-1')).status).toBe(404)
    expect((await wrapped.stop(get('bob'), 'chat-1')).status).toBe(404)
    const runId = own.headers.get('resumable-run')
    expect((await wrapped.replay(get('bob', `resume ${MARK} ${runId}`), 'chat-1')).status).toBe(404)
    expect((await wrapped.replay(get('bob', `stop ${MARK} ${runId}`), 'chat-1')).status).toBe(404)
    expect(calls[0]?.request.signal.aborted).toBe(false)
  })

  test('a name is no way to hide the run of its owner, however often they use it', async () => {
    const { handler } = scripted()
    const wrapped = resumable(handler, { ownerOf, nameOf: () => 'chat' })
    await wrapped(ask('ann'))
    for (let key = 0; key < 100; key++) await wrapped(ask('bob', { 'idempotency-key': `${key}` }))
    const get = (owner: string) => new Request(URL, { headers: { cookie: owner } })
    expect((await wrapped.replay(get('ann'), 'chat')).status).toBe(200)
    expect((await wrapped.stop(get('ann'), 'chat')).status).toBe(204)
    expect((await wrapped.replay(get('ann'), 'chat')).status).toBe(404)
  })
})

test('an owner that is an object is refused, since different ones can have the same text', async () => {
  const { calls, handler } = scripted()
  const wrapped = resumable(handler, { ownerOf: (request) => new Map([['user', ownerOf(request)]]) as never })
  await expect(wrapped(ask('ann'))).rejects.toThrow('the result of ownerOf')
  expect(calls).toHaveLength(0)
})

describe('a name', () => {
  test('gives the newest answer under way, from its start, and 204 where there is none', async () => {
    const { calls, handler } = scripted()
    const wrapped = resumable(handler, { ownerOf: () => 'ann', nameOf: () => 'chat' })
    const { fetch } = fetchWire((request) =>
      request.method === 'GET' ? wrapped.replay(request, 'chat') : wrapped(request),
    )
    const client = resumingFetch({ fetch })
    expect((await client(URL)).status).toBe(204)

    const first = textReader(await client(URL, { method: 'POST' }))
    calls[0]?.write('old')
    await first.next()
    await client(URL, { method: 'POST' })
    calls[1]?.write('new')
    const joined = textReader(await client(URL))
    expect(await joined.next()).toBe('new')
    calls[1]?.write('er')
    expect(await joined.next()).toBe('er')
    for (const call of calls) call.end()
    expect([await first.next(), await joined.next()]).toEqual([undefined, undefined])
    expect((await client(URL)).status).toBe(204)
  })

  test('may be a number in the body, and is text in the URL that asks for it', async () => {
    const { calls, handler } = scripted()
    const wrapped = resumable(handler, {
      ownerOf: () => 'ann',
      nameOf: async (request) => (await request.json()).id,
    })
    await wrapped(ask('ann', {}, '{"id":7}'))
    expect((await wrapped.replay(ask('ann'), '7')).status).toBe(200)
    for (const body of ['{"id":{}}', '{', 'null', '']) {
      const response = await wrapped(ask('ann', { 'idempotency-key': 'l' }, body))
      expect([response.status, (await response.json()).code]).toEqual([400, 'invalid_request'])
    }
    expect(calls).toHaveLength(1)
  })

  test('that was joined goes on in its own run, not in a newer one', async () => {
    const { calls, handler } = scripted()
    const wrapped = resumable(handler, { ownerOf: () => 'ann', nameOf: () => 'chat' })
    let cutAt = Infinity
    const { fetch } = fetchWire(
      (request) => (request.method === 'GET' ? wrapped.replay(request, 'chat') : wrapped(request)),
      () => ({ cutAt }),
    )
    const client = resumingFetch({ fetch })
    await client(URL, { method: 'POST' })
    cutAt = 3
    const joined = textReader(await client(URL))
    calls[0]?.write('one')
    expect(await joined.next()).toBe('one')
    cutAt = Infinity
    await client(URL, { method: 'POST' })
    calls[0]?.write(' two')
    calls[1]?.write('XXXXXXX')
    expect(await joined.next()).toBe(' two')
  })
})
