import { expect, it, vi } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { channelsResponse } from '../../../src/server/web/index.ts'

const post = (body: ReadableStream | null) =>
  new Request('http://host/', { method: 'POST', body, duplex: 'half' } as RequestInit)

it('a list of channels may be split anywhere, even within a character', async () => {
  const bus = new EventBus()
  bus.end()
  const resolve = vi.fn((_name: string) => ({ bus }))
  const body = new ReadableStream({
    start(controller) {
      for (const byte of Buffer.from('[["café"],["🙂"]]')) controller.enqueue(Uint8Array.of(byte))
      controller.close()
    },
  })
  await (await channelsResponse(resolve, post(body))).text()
  expect(resolve.mock.calls.map(([name]) => name)).toEqual(['café', '🙂'])
})

it('a list of channels that exceeds its limit is refused, and not read to its end', async () => {
  const cancel = vi.fn()
  let chunksLeft = 64
  const body = new ReadableStream({
    pull: (controller) =>
      chunksLeft-- > 0 ? controller.enqueue(Buffer.alloc(2 ** 16, ' ')) : controller.close(),
    cancel,
  })
  const response = await channelsResponse(() => false, post(body))
  expect([response.status, await response.json()]).toMatchObject([413, { code: 'request_too_large' }])
  expect(cancel).toHaveBeenCalledOnce()
})

it.each(['[[["a"]]]', '[["a","",false,"soon"]]'])('the list %s is refused', async (body) => {
  const { status, headers } = await channelsResponse(() => false, post(new Response(body).body))
  expect([status, headers.get('content-type')]).toEqual([400, 'application/json'])
})
