import { EventEmitter } from 'node:events'
import { MessageChannel } from 'node:worker_threads'
import { describe, expect, it, onTestFinished } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { bridgePort, type PortMessage } from '../../../src/extensions/router/index.ts'
import { EventBus } from '../../../src/index.ts'
import { observedBus } from '../../support/bus/bus.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { until } from '../../support/until.ts'

/** A bridged channel whose other end is read here. */
function channel(bus: EventBus) {
  const { port1, port2 } = new MessageChannel()
  const got: PortMessage[] = []
  port2.on('message', (message) => got.push(message))
  const bridge = bridgePort(bus, port1)
  onTestFinished(() => port1.close())
  return { bridge, port: port1, other: port2, got }
}

/** Posts requests, and waits until the bridge has obeyed them: it hears of each before this does. */
async function ask({ port, other }: ReturnType<typeof channel>, ...requests: unknown[]) {
  let obeyed = 0
  const note = () => {
    obeyed++
  }
  port.on('message', note)
  for (const request of requests) other.postMessage(request)
  await until(() => obeyed === requests.length, 'the requests')
  port.off('message', note)
}

describe('a bridged port', () => {
  it.each([
    ['MessagePortMain', (data: unknown) => ({ data, ports: [] })],
    ['UtilityProcess', (data: unknown) => data],
  ])('reads requests in the shape of Electron’s %s', (_, wrap) => {
    const bus = new EventBus()
    const got: unknown[] = []
    const port = Object.assign(new EventEmitter(), { postMessage: (message: unknown) => got.push(message) })
    bridgePort(bus, port)
    for (const request of [null, { op: 'subscribe', id: 'all' }]) port.emit('message', wrap(request))
    bus.publish({ type: 'done' })
    expect(got).toMatchObject([{ subscription: 'all', type: 'done' }])
    port.emit('close')
    expect(bus.subscriberCount).toBe(0)
  })

  it('gets what its subscriptions match, once for each of them', async () => {
    const bus = new EventBus()
    const one = channel(bus)
    await ask(
      one,
      { op: 'subscribe', id: 'all', system: 's' },
      { op: 'subscribe', id: 7, type: 'job.*', path: 'a.**' },
    )
    const first = bus.publish({ type: 'job.done', system: 's', path: 'a.b', data: { x: 1 } })
    bus.publish({ type: 'job.done', path: 'b' })
    const last = bus.publish({ type: 'other', system: 's' })
    await until(() => one.got.length >= 3)
    const message = { id: first?.id, system: 's', type: 'job.done', path: 'a.b', data: { x: 1 } }
    expect(one.got).toHaveLength(3)
    expect(one.got).toEqual(
      expect.arrayContaining([
        { subscription: 'all', ...message },
        { subscription: 7, ...message },
        { subscription: 'all', id: last?.id, system: 's', type: 'other', path: undefined },
      ]),
    )
    expect('data' in (one.got[2] as object)).toBe(false)
    expect(bus.subscriberCount).toBe(1)
  })

  it('gets no more of what it unsubscribed from, and the new patterns of a name that it used again', async () => {
    const bus = new EventBus()
    const one = channel(bus)
    await ask(
      one,
      { op: 'subscribe', id: '__proto__', type: 'a' },
      { op: 'subscribe', id: 'b', type: 'b' },
      { op: 'unsubscribe', id: '__proto__' },
      { op: 'subscribe', id: 'b', type: 'c' },
      { op: 'unsubscribe', id: 'unknown' },
    )
    for (const type of ['a', 'b', 'c']) bus.publish({ type })
    await until(() => one.got.length > 0)
    expect(one.got).toMatchObject([{ subscription: 'b', type: 'c' }])
  })

  it('is not disturbed by messages that are no requests, and has a bad pattern or name reported', async () => {
    const { bus, reports } = observedBus()
    const one = channel(bus)
    await ask(
      one,
      null,
      undefined,
      7,
      'text',
      { op: 'other' },
      { op: 'subscribe', id: 'a', type: 'a' },
      { op: 'subscribe', id: 'a', type: 'a*' },
      { op: 'subscribe', id: 'b', path: 7 },
      { op: 'subscribe' },
      { op: 'subscribe', id: { name: 'c' } },
      { op: 'subscribe', id: -1, type: 'b' },
    )
    for (const type of ['a', 'b']) bus.publish({ type })
    await until(() => one.got.length > 1)
    expect(one.got).toMatchObject([
      { subscription: 'a', type: 'a' },
      { subscription: -1, type: 'b' },
    ])
    const report = { type: 'callback_error', error: expect.any(TypeError) }
    expect(reports).toMatchObject([report, report, report, report])
  })

  it.each([undefined, null, { name: 'c' }, true])(
    'is told what a name may be by the report of %j',
    async (id) => {
      const { bus, reports } = observedBus()
      await ask(channel(bus), { op: 'subscribe', id })
      await until(() => reports.length > 0)
      const message = expect.stringMatching(/^id must be of type string or number, got [a-z]+$/)
      expect(reports).toMatchObject([{ type: 'callback_error', error: { name: 'TypeError', message } }])
    },
  )

  it('has data that cannot be cloned reported, and gets the next event', async () => {
    const { bus, reports } = observedBus()
    const one = channel(bus)
    await ask(one, { op: 'subscribe', id: 'a', type: '(good|bad)' })
    const bad = bus.publish({ type: 'bad', data: () => {} })
    bus.publish({ type: 'good' })
    await until(() => one.got.length > 0)
    expect(one.got).toMatchObject([{ type: 'good' }])
    expect(reports).toEqual([{ type: 'event_not_serialisable', id: bad?.id, eventType: 'bad' }])
  })

  it('tells every subscription of each gap in a shared log, before the events after it', async () => {
    const server = new MemoryServer({ hint: () => 'nothing' })
    const open = () => createLogBus(server.log(), { checkIntervalMs: Infinity, onDiagnostic() {} })
    const [writer, bus] = [await open(), await open()]
    onTestFinished(async () => void (await Promise.all([writer.close(), bus.close()])))
    const got: unknown[] = []
    const port = Object.assign(new EventEmitter(), {
      postMessage: ({ subscription, id, type }: PortMessage) => got.push([subscription, id, type]),
    })
    bridgePort(bus, port)
    for (const type of ['job', 'other']) port.emit('message', { op: 'subscribe', id: type, type })
    for (const lostId of [1, 3]) {
      for (const type of ['other', 'job']) await writer.publish({ type })
      await writer.trim(lostId)
      await bus.catchUp()
      await until(() => got.length >= 3)
      expect(got.splice(0)).toEqual([
        ['job', lostId, 'state_resync_required'],
        ['other', lostId, 'state_resync_required'],
        ['job', lostId + 1, 'job'],
      ])
    }
  })

  it('frees everything when it closes, at either end', async () => {
    const bus = new EventBus()
    for (const end of ['port', 'other'] as const) {
      const one = channel(bus)
      expect(bus.subscriberCount).toBe(1)
      one[end].close()
      await until(() => bus.subscriberCount === 0)
      expect(one.port.listenerCount('message')).toBe(0)
    }
  })

  it('frees everything when the bridge is closed, and stays open itself', async () => {
    const bus = new EventBus()
    const one = channel(bus)
    expect(one.bridge.closed).toBe(false)
    one.bridge.close()
    expect(one.bridge.closed).toBe(true)
    one.bridge[Symbol.dispose]()
    expect(bus.subscriberCount).toBe(0)
    expect(one.port.listenerCount('message')).toBe(0)
    one.port.postMessage({ subscription: 'mine' })
    await until(() => one.got.length > 0)
  })

  it('frees everything when the bus ends', async () => {
    const bus = new EventBus()
    const one = channel(bus)
    bus.end()
    expect(one.port.listenerCount('message')).toBe(0)
    expect(one.port.listenerCount('close')).toBe(0)
    const late = channel(bus)
    expect(late.bridge.closed).toBe(true)
    expect(late.port.listenerCount('message')).toBe(0)
  })

  it('may be anything of its shape, with the events of Node or of the web', () => {
    const bus = new EventBus()
    const posted: unknown[] = []
    const listeners = new Map<string, (message: never) => void>()
    const node = {
      postMessage: (message: unknown) => posted.push(message),
      on: (type: string, listener: never) => listeners.set(type, listener),
      off: (type: string) => listeners.delete(type),
    }
    const bridge = bridgePort(bus, node)
    listeners.get('message')?.({ op: 'subscribe', id: 1, type: 'a' } as never)
    bus.publish({ type: 'a' })
    expect(posted).toMatchObject([{ subscription: 1, type: 'a' }])
    bridge.close()
    expect(listeners.size).toBe(0)
  })

  it('is refused where it is none, and by a full bus', () => {
    const bus = new EventBus({ maxSubscribers: 1 })
    expect(() => bridgePort(bus, null as never)).toThrow(/port/)
    expect(() => bridgePort(bus, {} as never)).toThrow(/port/)
    expect(() => bridgePort(bus, { postMessage() {} })).toThrow(/port/)
    expect(() => bridgePort({} as never, { postMessage() {}, on() {} })).toThrow(/bus/)
    bus.subscribe()
    const { port1 } = new MessageChannel()
    expect(() => bridgePort(bus, port1)).toThrow('maxSubscribers')
    expect(port1.listenerCount('message')).toBe(0)
    port1.close()
  })
})
