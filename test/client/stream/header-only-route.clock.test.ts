/** A page on another origin loses nothing silently on a hand-written route that reads only `Last-Event-ID`. */

import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import type { ConnectBusOptions } from '../../../src/client/index.ts'
import { cursorText, eventText } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'
import { useConsole } from '../../support/console.ts'
import type { Recording } from '../../support/http/channels.ts'
import { REPLAYED, scripted } from '../scripted.ts'

const printed = useConsole()
beforeEach(() => void vi.stubGlobal('location', new URL('http://page.test')))
afterEach(() => void vi.unstubAllGlobals())

const shown = ({ shown }: Recording) => shown.filter((one) => one !== 'replay_complete')

/** Reads event 1, and waits for the request after a disconnect. */
async function reconnecting(options?: ConnectBusOptions, opening = '') {
  const client = scripted(options)
  await client.server.finish(opening, eventText(1))
  await client.server.untilNext()
  return client
}

describe('a reconnect', () => {
  test('sends the cursor in both the header and the query', async () => {
    const { server } = await reconnecting()
    expect([server.last.lastEventId, server.last.url]).toEqual(['e1:1', 'http://test/?lastEventId=e1%3A1'])
  })

  test.each([
    ["on this package's server", {}, ': heartbeat 8000\n\n'],
    ['with cursorParam', { cursorParam: 'lastEventId' }, ''],
  ])('needs no preflight %s', async (_, options, opening) => {
    expect((await reconnecting(options, opening)).server.last.lastEventId).toBeUndefined()
  })

  test('takes a skipped ID for a filter once the header has been accepted', async () => {
    const { server, reader } = await reconnecting()
    await server.send(cursorText('e1:2'), eventText(3))
    expect([shown(reader), printed]).toEqual([[1, 3], []])
  })

  test('leaves the header out after a preflight that never ends', async () => {
    const { server } = await reconnecting()
    const hanging = server.last
    hanging.init.signal?.addEventListener('abort', () => hanging.fail())
    do await server.untilNext()
    while (server.last.method === 'HEAD')
    expect([hanging.aborted, server.last.lastEventId]).toEqual([true, undefined])
  })
})

describe('after a refused preflight', () => {
  async function refused() {
    const client = await reconnecting()
    client.server.last.fail()
    await pass(0)
    return client
  }

  test('the request is repeated at once, with the cursor in the query', async () => {
    const { server, retries } = await refused()
    expect([server.requests.length, retries.length]).toEqual([3, 1])
    expect([server.last.lastEventId, server.last.url]).toEqual([undefined, 'http://test/?lastEventId=e1%3A1'])
  })

  test("a new client's cursor block is a gap, which precedes the next event", async () => {
    const { server, reader } = await refused()
    await server.send(cursorText('e1:2'), eventText(3))
    await pass(5000)
    expect(shown(reader)).toEqual([1, 'state_resync_required', 3])
  })

  test('the gap is announced on a quiet bus too', async () => {
    const { server, reader, stream } = await refused()
    await server.send(cursorText('e1:2'))
    await pass(2000)
    expect([shown(reader), stream.cursor]).toEqual([[1, 'state_resync_required'], 'e1:2'])
  })

  test('a disconnect before the announcement keeps the cursor, and leaves the next response alone', async () => {
    const { server, reader } = await refused()
    await server.finish('retry: 1\n\n', cursorText('e1:2'))
    await server.untilNext()
    await server.send(eventText(2))
    await pass(5000)
    expect([server.last.lastEventId, shown(reader)]).toEqual(['e1:1', [1, 2]])
  })

  test.each([
    ['before', [cursorText('e1:2'), REPLAYED]],
    ['after', [REPLAYED, cursorText('e1:2')]],
  ])("a filter's cursor block %s replay_complete gets only a hint", async (_, texts) => {
    const { server, reader, stream } = await refused()
    for (const text of texts) await server.send(text)
    await pass(5000)
    expect([shown(reader), stream.cursor]).toEqual([[1], 'e1:2'])
    expect(printed).toEqual([expect.stringContaining('?lastEventId=')])
  })
})
