import { describe, expect, test, vi } from 'vitest'
import { type ConnectBusOptions, connectSse } from '../../../src/client/index.ts'
import { controlText, cursorText, eventText, snapshotText } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'
import { openStore } from '../../support/state/store.ts'
import {
  ENDPOINT,
  follow,
  msUntil,
  pollText,
  REPLAYED,
  Script,
  scripted,
  settle,
  useClockWithoutJitter,
} from '../scripted.ts'

useClockWithoutJitter()

const HANDOVER = ': handover done\n\n'

/** How long each of the next requests lasts without a response. */
async function timeouts(server: Script, count: number): Promise<number[]> {
  const times = []
  for (let n = 0; n < count; n++) {
    times.push(await server.untilAborted())
    await server.untilNext()
  }
  return times
}

/** A stream whose first request has timed out, and that has just sent its first poll. */
async function fallenBack(options: ConnectBusOptions = {}) {
  const found = scripted(options)
  await timeouts(found.server, 1)
  expect(found.server.pollMs).toBe(250)
  return found
}

describe('a poll', () => {
  test('waits 20 s only while the client is up to date', async () => {
    const { server } = scripted({ longPolling: true })
    const waits = [server.pollMs]
    for (const text of [pollText(), pollText('', 'more'), pollText(), ': poll\n\n']) {
      await server.finish(text)
      await pass(250)
      waits.push(server.pollMs)
    }
    expect(waits).toEqual([250, 20_000, 250, 20_000, 250])
  })

  test('that times out gives the next one three times as long on top, up to 70 s', async () => {
    await pass(60_000)
    const { server } = await fallenBack()
    expect(await timeouts(server, 4)).toEqual([10_250, 41_000, 80_250, 80_250])
  })

  test('on a path that has streamed gets more time only after the fourth timeout', async () => {
    const { server } = scripted()
    await server.send(': heartbeat 8000\n\n')
    expect(await timeouts(server, 6)).toEqual([19_200, 10_250, 10_250, 10_250, 10_250, 41_000])
  })

  test.each([
    ['is up to date', pollText(), 30_000],
    ['has streamed', pollText('', 'more', 250), 10_250],
    ['is still behind', pollText('', 'more'), 41_000],
  ])('keeps its extra time only while it needs it: the last one %s', async (_, text, timeoutMs) => {
    const { server } = scripted({ longPolling: true })
    await timeouts(server, 1)
    await server.finish(text)
    await server.untilNext()
    expect(await server.untilAborted()).toBe(timeoutMs)
  })

  test('that goes silent after its first bytes gives the next one no extra time', async () => {
    const { server } = scripted({ longPolling: true, idleTimeoutMs: 500 })
    await server.send(': poll\n\n')
    expect(await timeouts(server, 2)).toEqual([500, 10_250])
  })

  test('that is refused gives the next one no extra time', async () => {
    const { server } = scripted({ longPolling: true })
    await pass(1000)
    await server.refuse(500)
    await server.untilNext()
    expect(await server.untilAborted()).toBe(10_250)
  })

  test.each([
    [{}, 30_000],
    [{ idleTimeoutMs: 500 }, 20_500],
  ])('with %j may stay empty after its headers for %i ms', async (options, ms) => {
    const { server } = scripted({ longPolling: true, ...options })
    await server.finish(pollText())
    await server.untilNext()
    await server.send()
    expect(await server.untilAborted()).toBe(ms)
  })

  test.each([
    ['before the server has ended it', 249, 2048, undefined],
    ['only when the server has ended it', 250, 2048, 20_000],
    ['early but fills the buffer of a proxy', 249, 2049, 20_000],
  ])('decides whether to stream again: its first chunk arrives %s', async (_, ms, size, pollMs) => {
    const { server } = await fallenBack()
    await pass(ms)
    await server.send(`: poll\n\n:${'x'.repeat(size - 11)}\n\n`)
    await pass(300)
    await server.finish(': poll done 250\n\n')
    expect(server.pollMs).toBe(pollMs)
  })

  test('that fails does not end the fallback', async () => {
    const { server } = await fallenBack()
    await server.refuse(500)
    await server.untilNext()
    expect(server.pollMs).toBe(250)
  })

  test('that is cut off does not end the fallback', async () => {
    const { server } = await fallenBack()
    await server.finish(': poll\n\n')
    await server.untilNext()
    expect(server.pollMs).toBe(250)
  })

  test('is followed by a stream if the server predates polls', async () => {
    const { server } = await fallenBack()
    await server.finish(cursorText('e1:0'))
    await server.untilNext()
    expect(server.pollMs).toBeUndefined()
  })

  test('is followed by another with longPolling: true, although the path streams', async () => {
    const { server } = scripted({ longPolling: true })
    await server.finish(pollText('', 'done', 250))
    await server.untilNext()
    expect([server.pollMs, server.last.init.priority]).toEqual([20_000, undefined])
  })

  test('is not recognized in a response to a request for a stream', async () => {
    const { server, retries } = scripted()
    await server.finish(pollText())
    expect(retries).toHaveLength(1)
  })
})

describe('a stream with headers but no byte', () => {
  test.each([
    [{}, 10_000],
    [{ idleTimeoutMs: 500 }, 500],
    [{ longPolling: false }, Infinity],
    [{ method: 'POST' }, Infinity],
  ])('with %j is given up after %d ms', async (options, ms) => {
    const { server } = scripted(options)
    await server.send()
    expect(await server.untilAborted()).toBe(ms)
  })
})

describe('a handover', () => {
  test.each([
    ['done', eventText(1), 100, 150],
    ['done', '', 249, 1],
    ['more', '', 100, 150],
  ])(
    'with %s follows no sooner than 250 ms after the last request (%#)',
    async (result, text, ms, restMs) => {
      const { server, retries, stream } = scripted()
      await pass(ms)
      await server.finish(text, `: handover ${result}\n\n`)
      expect([await server.untilNext(), retries, stream.readyState]).toEqual([restMs, [], 1])
    },
  )

  test.each([
    ['after 250 ms', 250, HANDOVER],
    ['while a replay makes progress', 0, `${eventText(1)}: handover more\n\n`],
  ])('needs no timer %s', async (_, ms, text) => {
    const { server } = scripted()
    await pass(ms)
    await server.finish(text)
    expect(server.requests).toHaveLength(2)
  })

  test('passes on a healthy connection, even if the next one ends at once', async () => {
    const { server, retries } = scripted()
    await server.refuse(500)
    await server.untilNext()
    await server.finish(HANDOVER)
    await server.untilNext()
    await server.refuse(502)
    await pass(1)
    await server.refuse(502)
    expect(retries.slice(1)).toMatchObject([
      { attempt: 1, delayMs: 0 },
      { attempt: 2, delayMs: 450 },
    ])
  })

  test('resets the retry count, even if the next response is an error frame', async () => {
    const { server, retries } = scripted()
    await server.refuse(500)
    await server.untilNext()
    await server.finish(HANDOVER)
    await server.untilNext()
    await server.send(controlText('stream_error', { code: 'busy' }))
    expect(retries.map(({ attempt }) => attempt)).toEqual([1, 1])
  })

  test.each([
    ['before', (error: string) => HANDOVER + error],
    ['after', (error: string) => error + HANDOVER],
  ])('%s an error frame is a failure', async (_, textWith) => {
    const { server, retries } = scripted()
    await server.send(textWith(controlText('stream_error', { code: 'busy' })))
    expect(retries).toMatchObject([{ error: { code: 'busy' } }])
  })

  test('does not hold up reconnect()', async () => {
    const { server, stream } = scripted()
    await server.send(HANDOVER)
    stream.reconnect()
    expect(await server.untilNext()).toBe(0)
  })

  /** The frames of responses that are handed over to each other. */
  async function shownBy(options: ConnectBusOptions, ...responses: string[]) {
    const { server, reader } = scripted(options)
    for (const text of responses) {
      await server.finish(text)
      await pass(3000)
    }
    return reader.shown
  }
  const MORE = ': handover more\n\n'
  const RESYNC = controlText('state_resync_required', {})
  const unnamed = (text: string) => text.replace(/^event:.*\n/, '')

  test.each<[string, ConnectBusOptions, string[], number]>([
    ['is not repeated', { lastEventId: 0 }, [REPLAYED + HANDOVER, REPLAYED], 1],
    ['is not repeated without its name', { lastEventId: 0 }, [REPLAYED + HANDOVER, unnamed(REPLAYED)], 1],
    ['is still due if a replay was asked for', { lastEventId: 0 }, [HANDOVER, REPLAYED], 1],
    ['is hidden if no replay was asked for', {}, [cursorText('e1:0') + HANDOVER, REPLAYED], 0],
    ['is still due after an unfinished snapshot', {}, [MORE, REPLAYED], 1],
    ['is due again after a resync', { lastEventId: 0 }, [REPLAYED + HANDOVER, RESYNC + REPLAYED], 2],
    ['is due again after a disconnect', { lastEventId: 0 }, [REPLAYED, MORE, REPLAYED], 2],
  ])('and replay_complete: it %s', async (_, options, responses, count) => {
    const shown = await shownBy(options, ...responses)
    expect(shown.filter((type) => type === 'replay_complete')).toHaveLength(count)
  })

  test('hides no other frame', async () => {
    const warning = controlText('slow_client_warning', {})
    const event = eventText(1, 'e1', 'replay_complete')
    expect(await shownBy({}, HANDOVER, warning + event)).toEqual(['slow_client_warning', 1])
  })
})

describe('a store', () => {
  test.each([
    ['states its heartbeats', {}, ': heartbeat 8000\n\n', 'connecting'],
    ['confirms a poll', { longPolling: true }, ': poll\n\n', 'connecting'],
    ['sends some other comment', { longPolling: true }, ': hello\n\n', 'live'],
    ['confirms a poll that nobody asked for', {}, ': poll\n\n', 'live'],
  ])(
    'waits for the end of the replay only on a server of this package: it %s',
    async (_, options, text, status) => {
      const { store, send } = openStore(options)
      await send(text + snapshotText('e1:1', [1]))
      expect(store.status).toBe(status)
      await send(': replay_complete\n\n')
      expect(store.status).toBe('live')
    },
  )

  test('ignores the end of a replay after an error frame', async () => {
    const { seen, send } = openStore()
    const error = controlText('stream_error', { code: 'busy' })
    await send(`: heartbeat 8000\n\n${snapshotText('e1:1', [1])}${error}: replay_complete\n\n`)
    await settle()
    expect(seen.map(([, status]) => status)).not.toContain('live')
  })
})

describe('a path that has gone silent', () => {
  /** A stream on the global `fetch` whose connection has just timed out. */
  async function silenced(options: ConnectBusOptions = {}) {
    const server = new Script()
    vi.stubGlobal('fetch', server.fetch)
    const found = follow(ENDPOINT, { idleTimeoutMs: 1000, ...options })
    await server.send(eventText(1))
    await server.untilNext()
    const probes = () => server.requests.filter(({ method }) => method === 'HEAD')
    return { ...found, server, probes }
  }

  test('is probed every 700 ms, past caches and without CORS', async () => {
    const { server } = await silenced()
    expect([await server.untilNext(), await server.untilNext()]).toEqual([700, 700])
    expect(server.last).toMatchObject({
      url: ENDPOINT,
      init: { method: 'HEAD', mode: 'no-cors', cache: 'no-store' },
    })
  })

  test('is still probed after a probe has failed, or was answered too late', async () => {
    const { server, probes } = await silenced()
    const request = server.last
    await pass(1400)
    probes()[0]?.refuse(200)
    probes()[1]?.fail()
    expect([await server.untilNext(), request.aborted]).toEqual([700, false])
  })

  test('has its probe aborted when the request is answered', async () => {
    const { server } = await silenced()
    const request = server.last
    await pass(700)
    request.answer()
    await settle()
    expect(server.last).toMatchObject({ method: 'HEAD', aborted: true })
  })

  test('is not probed by connectSse, whose server may take a HEAD for a GET', async () => {
    const server = new Script()
    vi.stubGlobal('fetch', server.fetch)
    const stream = connectSse(ENDPOINT, { idleTimeoutMs: 1000 })
    void stream.next()
    await server.send()
    await server.untilNext()
    await pass(5000)
    stream.close()
    expect(server.requests.map(({ method }) => method)).toEqual(['GET', 'GET'])
  })

  test('is probed after a poll has timed out, but not after a first request has', async () => {
    const server = new Script()
    vi.stubGlobal('fetch', server.fetch)
    follow(ENDPOINT, {})
    for (let n = 0; n < 3; n++) await server.untilNext()
    expect(server.requests.map(({ method }) => method)).toEqual(['GET', 'GET', 'GET', 'HEAD'])
  })

  test.each([
    ['ended', ''],
    ['been handed over', ': handover more\n\n'],
  ])('is no longer probed once a response has %s', async (_, text) => {
    const { server, probes } = await silenced()
    await server.finish(text)
    await server.untilNext()
    await pass(5000)
    expect(probes()).toEqual([])
  })

  test('includes an open connection that reconnect() drops', async () => {
    const server = new Script()
    vi.stubGlobal('fetch', server.fetch)
    const { stream } = follow(ENDPOINT, {})
    await server.send(eventText(1))
    stream.reconnect()
    await pass(700)
    expect(server.last.method).toBe('HEAD')
  })

  test.each([
    [119_999, 450],
    [120_000, 3000],
  ])('and fails a request %i ms later is retried after %i ms', async (ms, delayMs) => {
    const { server, retries } = scripted({ idleTimeoutMs: 1000, connectTimeoutMs: 0 })
    await server.send(eventText(1))
    await msUntil(() => retries.length > 0)
    await pass(ms)
    server.last.fail()
    await settle()
    expect(retries[1]?.delayMs).toBe(delayMs)
  })

  test('gets the usual backoff if the server responds with an error', async () => {
    const { server, retries } = await silenced()
    await server.refuse(500)
    expect(retries[1]?.delayMs).toBe(3000)
  })
})
