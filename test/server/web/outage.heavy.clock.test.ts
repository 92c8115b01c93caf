import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { createLogBus, type LogBus, type LogFollower } from '../../../src/backends/log/index.ts'
import { connectChannels, watchBus } from '../../../src/client/index.ts'
import { createProjection, createStore, type Projection } from '../../../src/extensions/state/index.ts'
import { channelsResponse, sseResponse } from '../../../src/server/web/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { openNode, publish } from '../../support/log/shared-bus.ts'
import { settle } from '../../support/until.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] }))
afterEach(() => void vi.useRealTimers())

async function passSeconds(seconds: number) {
  for (let second = 0; second < seconds; second++) {
    await vi.advanceTimersByTimeAsync(1000)
    await settle(1)
  }
}

const FAILURES = ['down', 'silent', 'refusing'] as const
const counter = { initial: 0, reduce: (n: number) => n + 1 }

/** A bus that can lose its backend, and a writer that keeps it. */
async function deployment(failure: (typeof FAILURES)[number]) {
  const server = new MemoryServer({ hint: () => 'change', delay: () => Promise.resolve() })
  const log = server.log()
  let follower: LogFollower
  let outage: Promise<void> | undefined
  const failing: typeof log = {
    ...log,
    watch(given) {
      follower = given
      log.watch?.(given)
    },
    async sync(...args) {
      if (outage && failure === 'refusing') throw Object.assign(new Error('denied'), { code: 'denied' })
      await outage
      return log.sync(...args)
    },
  }
  const { bus } = await openNode((all) => createLogBus(failing, all))
  const { bus: writer } = await openNode((all) => createLogBus(server.log(), all))
  function fail() {
    let end: () => void
    outage = new Promise((resolve) => (end = resolve))
    if (failure === 'down') follower.onUnavailable(new Error('down'))
    return () => {
      outage = undefined
      end()
      if (failure === 'down') follower.onAvailable()
    }
  }
  return { bus, writer, fail }
}

describe.each(['a stream', 'long polls', 'a channel'])('a page on %s', (transport) => {
  function sourceOf(route: { bus: LogBus; snapshot?: Projection<number> }) {
    const { bus, ...options } = route
    if (transport !== 'a channel') {
      const fetch = faultyFetch((request) => sseResponse(bus, request, options))
      return ['/events', { fetch, longPolling: transport === 'long polls' }] as const
    }
    const channels = connectChannels('/events', {
      fetch: faultyFetch((request) => channelsResponse(() => route, request)),
    })
    onTestFinished(channels.close)
    return [channels.channel('room'), {}] as const
  }

  function watch(bus: LogBus) {
    const page = { statuses: [] as string[], ids: [] as number[], loads: 0 }
    const [source, options] = sourceOf({ bus })
    onTestFinished(
      watchBus(source, {
        ...options,
        onReset: () => void page.loads++,
        onEvent: ({ id }) => void page.ids.push(id),
        onStatus: (status) => void page.statuses.push(status),
      }),
    )
    return page
  }

  it.each(FAILURES)('is not live while the backend is %s, and then misses nothing', async (failure) => {
    const { bus, writer, fail } = await deployment(failure)
    const page = watch(bus)
    const [source, options] = sourceOf({
      bus,
      snapshot: createProjection(bus, { ...counter, load: () => null }),
    })
    const store = createStore(source, { ...counter, ...options })
    onTestFinished(() => store.close())
    store.subscribe(() => {})
    await passSeconds(2)
    expect([page.statuses.at(-1), store.status]).toEqual(['live', 'live'])

    const recover = fail()
    await publish(writer, 2)
    await passSeconds(12)
    const latecomer = watch(bus)
    for (let second = 0; second < 25; second++) {
      expect([page.statuses.at(-1), store.status]).toEqual(['reconnecting', 'reconnecting'])
      await passSeconds(1)
    }
    expect(latecomer).toEqual({ statuses: ['connecting'], ids: [], loads: 1 })

    recover()
    await passSeconds(failure === 'refusing' ? 31 : 3)
    expect(page).toEqual({ statuses: ['connecting', 'live', 'reconnecting', 'live'], ids: [1, 2], loads: 1 })
    expect(latecomer).toEqual({ statuses: ['connecting', 'live'], ids: [1, 2], loads: 1 })
    expect([store.status, store.getSnapshot()]).toEqual(['live', 2])
  })

  it('stays live through short outages', async () => {
    const { bus, fail } = await deployment('down')
    const page = watch(bus)
    for (let outage = 0; outage < 2; outage++) {
      await passSeconds(2)
      const recover = fail()
      await passSeconds(8)
      recover()
    }
    expect(page.statuses).toEqual(['connecting', 'live'])
  })
})

it('a client that cannot resume stays connected through an outage', async () => {
  const { bus, fail } = await deployment('down')
  const onClose = vi.fn()
  void sseResponse(bus, new Request('http://localhost/'), { cursor: false, onClose }).text()
  fail()
  await passSeconds(25)
  expect(onClose).not.toHaveBeenCalled()
})

it('a stream that opens during an outage ends at once, unless its bus has ended', async () => {
  const [open, ended] = [await deployment('down'), await deployment('down')]
  await ended.bus.end()
  const onClose = vi.fn()
  const unread = sseResponse(ended.bus, new Request('http://localhost/'), { onClose })
  for (const { fail } of [open, ended]) fail()
  await passSeconds(12)
  const late = sseResponse(ended.bus, new Request('http://localhost/'))
  for (const response of [unread, late])
    expect(await response.text()).toMatch(/event: cursor\ndata:\n\nevent: stream_ended/)
  onClose.mockClear()
  sseResponse(open.bus, new Request('http://localhost/'), { onClose })
  expect(onClose).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ reason: 'error' }))
})
