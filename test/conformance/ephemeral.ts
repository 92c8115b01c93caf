import { expect, it } from 'vitest'
import { matchEvents } from '../../src/extensions/router/index.ts'
import type { BusEvent, Diagnostic, SubscribeOptions } from '../../src/index.ts'
import { complete, range } from '../support/bus/frames.ts'
import { until } from '../support/until.ts'
import { beforeNext, type ConformingBus, publish, read, type World } from './world.ts'

function listen(bus: ConformingBus, options: SubscribeOptions = {}) {
  const heard: unknown[] = []
  const subscription = bus.subscribe({ ...options, onEphemeral: ({ data }) => heard.push(data) })
  return { heard, subscription }
}

const typing = (data: unknown) => ({ type: 'typing', data })

export function ephemeral({ open, has }: World): void {
  it('events reach onEphemeral without an ID, and no loop', async () => {
    const { bus } = await open()
    const events: unknown[] = []
    const subscriptions = [bus.subscribe({ onEphemeral: (event) => events.push(event) }), bus.subscribe()]
    const event = bus.publishEphemeral({ ...typing('ann'), path: '/rooms/1' })
    expect(event).toStrictEqual({ v: 1, type: 'typing', data: 'ann', path: '/rooms/1' })
    expect(Object.isFrozen(event)).toBe(true)
    await publish(bus, 1)
    for (const subscription of subscriptions) expect(await read(subscription, 1)).toEqual([1])
    expect(events).toEqual([event])
  })

  it('events are never replayed, and push nothing out of the history', async () => {
    const { bus } = await open({ ringSize: 2 })
    await publish(bus, 1)
    for (const n of range(1, 50)) bus.publishEphemeral(typing(n))
    const { heard, subscription } = listen(bus, { lastEventId: 0 })
    expect(await read(subscription, 2)).toEqual([1, complete(1, 1)])
    expect(await beforeNext(bus, subscription)).toEqual([])
    expect(heard).toEqual([])
  })

  it('events obey the filter, which sees none unless they are wanted', async () => {
    const { bus } = await open()
    const { heard } = listen(bus, { filter: ({ data }) => data !== 'secret' })
    const asked: BusEvent[] = []
    bus.subscribe({ filter: (event) => asked.push(event) > 0 })
    for (const data of ['a', 'secret', 'b']) bus.publishEphemeral(typing(data))
    expect(heard).toEqual(['a', 'b'])
    expect(asked).toEqual([])
  })

  it('events cost nothing for indexed subscribers that they do not match', async () => {
    const { bus } = await open()
    const asked: string[] = []
    function join(path: string) {
      const apply = (filter: (event: BusEvent) => boolean, _: unknown, [event]: [BusEvent]) =>
        asked.push(path) > 0 && filter(event)
      return listen(bus, { filter: new Proxy(matchEvents({ path }), { apply }) }).heard
    }
    const heard = [join('room.1'), join('room.2'), join('room.*'), listen(bus).heard]
    bus.publishEphemeral({ ...typing('ann'), path: 'room.1' })
    expect(heard).toEqual([['ann'], [], ['ann'], ['ann']])
    expect(asked).not.toContain('room.2')
  })

  it('events do not reach a subscriber that joins during their delivery', async () => {
    const { bus } = await open()
    const late: unknown[][] = []
    listen(bus, { filter: matchEvents() })
    bus.subscribe({
      onEphemeral: () => late.push(listen(bus).heard, listen(bus, { filter: matchEvents() }).heard),
    })
    bus.publishEphemeral(typing('ann'))
    expect(late).toEqual([[], []])
  })

  it('events are dropped for a slow subscriber until it catches up', async () => {
    const { bus } = await open()
    const { heard, subscription } = listen(bus, { maxQueued: 4, warnings: false })
    await publish(bus, 3)
    bus.publishEphemeral(typing('dropped'))
    expect(await read(subscription, 3)).toEqual([1, 2, 3])
    bus.publishEphemeral(typing('delivered'))
    expect(heard).toEqual(['delivered'])
  })

  it.each([
    ['invalid_input', null],
    ['invalid_type', { type: 'a\nb' }],
    ['reserved_type', { type: 'stream_ended' }],
    ['not_serialisable', typing(1n)],
    ['too_large', typing('é'.repeat(33_000))],
  ])('input is rejected as %s', async (reason, input) => {
    const reports: Diagnostic[] = []
    const { bus } = await open({ onDiagnostic: (report) => reports.push(report) })
    const { heard } = listen(bus)
    expect(bus.publishEphemeral(input as never)).toBeUndefined()
    expect(reports).toMatchObject([{ type: 'event_rejected', reason }])
    expect(heard).toEqual([])
  })

  it('events may have 64 KiB of JSON, and not a byte more', async () => {
    const { bus } = await open()
    const room = 65_536 - JSON.stringify({ v: 1, ...typing('') }).length
    expect(bus.publishEphemeral(typing('x'.repeat(room)))).toBeDefined()
    expect(bus.publishEphemeral(typing('x'.repeat(room + 1)))).toBeUndefined()
  })

  it('callbacks that fail are reported, and harm no other subscriber', async () => {
    const reports: Diagnostic[] = []
    const { bus } = await open({ onDiagnostic: (report) => reports.push(report) })
    const error = new Error('broken')
    bus.subscribe({
      onEphemeral() {
        throw error
      },
    })
    bus.subscribe({ onEphemeral: () => Promise.reject(error) })
    const { heard } = listen(bus)
    bus.publishEphemeral(typing('ann'))
    await until(() => reports.length === 2)
    expect(reports).toEqual(Array(2).fill({ type: 'callback_error', error }))
    expect(heard).toEqual(['ann'])
  })

  it('events stop with the subscription and with the bus', async () => {
    const { bus } = await open()
    const { heard, subscription } = listen(bus)
    await subscription.return()
    bus.publishEphemeral(typing('ann'))
    await bus.end()
    expect(bus.publishEphemeral(typing('ann'))).toBeUndefined()
    expect(heard).toEqual([])
  })

  if (!has('several nodes')) return

  it('events reach every node once and in order, at any allowed size', async () => {
    const { bus, another } = await open()
    const other = (await another?.()) as ConformingBus
    const listeners = [listen(bus), listen(other)]
    const sent = ['a b\n\0', '😀'.repeat(16_000), ...range(1, 20)]
    for (const data of sent) bus.publishEphemeral(typing(data))
    await until(() => listeners[1]?.heard.length === sent.length)
    // The backend has echoed the others by the time that this one arrives.
    other.publishEphemeral(typing('last'))
    await until(() => listeners[0]?.heard.at(-1) === 'last')
    for (const { heard } of listeners) expect(heard).toEqual([...sent, 'last'])
  })
}
