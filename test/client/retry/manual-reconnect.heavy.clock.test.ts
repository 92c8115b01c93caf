import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { connectSse } from '../../../src/client/index.ts'
import { reading } from '../../support/client/reader.ts'
import { fakeServer } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'

beforeEach(() => {
  vi.useFakeTimers()
  vi.spyOn(Math, 'random').mockReturnValue(0)
})

afterEach(() => {
  vi.restoreAllMocks()
  vi.useRealTimers()
})

describe('reconnect()', () => {
  test('ends the wait before the next request, and the failures so far are forgotten', async () => {
    const { server, stream, retries, untilNext } = reading()
    for (let failure = 0; failure < 4; failure++) {
      ;(await server.latest()).fail()
      await server.latest()
      if (failure < 3) await untilNext()
    }
    // Given away as a callback.
    const { reconnect } = stream
    reconnect()
    ;(await server.latest()).fail()
    await server.latest()
    expect(server.exchanges.length).toBe(5)
    expect(retries.map(({ attempt, delayMs }) => [attempt, delayMs])).toEqual([
      [1, 3000],
      [2, 6000],
      [3, 12_000],
      [4, 20_000],
      [1, 0],
    ])
    stream.close()
  })

  test('spares no server that asks for time: Retry-After holds for the request after it', async () => {
    const { server, stream, untilNext } = reading()
    ;(await server.latest()).fail()
    await server.latest()
    stream.reconnect()
    ;(await server.latest()).refuse(503, { 'retry-after': '7' })
    expect((await untilNext()).ms).toBe(7000)
    stream.close()
  })

  test('cuts an open connection, which may be dead, and resumes', async () => {
    const { server, stream, data } = reading({ maxRetries: 0 })
    const first = (await server.latest()).answer('id: 1\ndata: a\n\n')
    await server.latest()
    stream.reconnect()
    stream.reconnect()
    const second = (await server.latest()).answer('id: 2\ndata: b\n\n')
    await server.latest()
    expect([first.aborted, server.exchanges.length, second.lastEventId, data]).toEqual([
      true,
      2,
      '1',
      ['a', 'b'],
    ])
    stream.close()
  })

  test('does so as well while nobody reads, and loses nothing that was read', async () => {
    const server = fakeServer()
    const stream = connectSse('http://test/', { fetch: server.fetch })
    ;(await server.latest()).answer('id: 1\ndata: a\n\nid: 2\ndata: b\n\n')
    await stream.next()
    stream.reconnect()
    const second = (await server.latest()).answer('id: 3\ndata: c\n\n')
    expect([server.exchanges.length, second.lastEventId]).toEqual([2, '2'])
    expect((await stream.next()).value?.data).toBe('b')
    expect((await stream.next()).value?.data).toBe('c')
    stream.close()
  })

  test('leaves a request alone that has just left, and gives up one that has not been answered', async () => {
    const { server, stream } = reading()
    const first = await server.latest()
    stream.reconnect()
    await pass(999)
    stream.reconnect()
    await server.latest()
    expect([first.aborted, server.exchanges.length]).toEqual([false, 1])
    await pass(1)
    stream.reconnect()
    await server.latest()
    expect([first.aborted, server.exchanges.length]).toEqual([true, 2])
    stream.close()
  })

  test('does nothing once the stream is over', async () => {
    const { server, stream } = reading()
    ;(await server.latest()).answer('data: a\n\n')
    stream.close()
    stream.reconnect()
    await pass(1e6)
    expect([stream.readyState, server.exchanges.length, vi.getTimerCount()]).toEqual([2, 1, 0])
  })
})
