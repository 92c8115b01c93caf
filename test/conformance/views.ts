/* What projections and snapshots make of a bus, with or without a backend. */

import { describe, expect, it } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import type { BusEvent, BusLike, SubscribeOptions } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { publish, publishEvent, type World } from './world.ts'

const LIST = { initial: [] as unknown[], reduce: (list: unknown[], { data }: BusEvent) => [...list, data] }

/** Hides the events of the type `secret`. A plain wrapper forwards no symbols. */
function hiding(bus: BusLike, forwardsSymbols: boolean): BusLike {
  const subscribe = ({ filter, ...options }: SubscribeOptions = {}) =>
    bus.subscribe({ ...options, filter: (event) => event.type !== 'secret' && (filter?.(event) ?? true) })
  return new Proxy({} as BusLike, {
    get(_, name) {
      if (name === 'subscribe') return subscribe
      const member = forwardsSymbols || typeof name === 'string' ? Reflect.get(bus, name) : undefined
      return typeof member === 'function' ? member.bind(bus) : member
    },
  })
}

export function views({ open, has }: World): void {
  it('a projection needs storeAs or load exactly if the events outlive the process', async () => {
    const { bus } = await open()
    const create = () => createProjection(bus as never, LIST)
    if (bus.inheritedId === undefined) expect([create().value, has('storage')]).toEqual([[], false])
    else expect(create).toThrow(expect.objectContaining({ code: 'state_not_stored' }))
  })

  describe.each([false, true])('a projection of a wrapper (forwards symbols: %s)', (forwardsSymbols) => {
    it('gets no hidden event, old or new, and its ID passes them', async () => {
      const { bus } = await open()
      const say = async (...types: string[]) => {
        for (const type of types) await publishEvent(bus, { type, data: type })
      }
      await say('note', 'secret')
      const notes = createProjection(hiding(bus, forwardsSymbols), { ...LIST, load: () => null })
      await notes.ready
      expect([notes.value, notes.lastEventId]).toEqual([['note'], 2])
      await say('secret', 'note', 'secret')
      expect([notes.value, notes.lastEventId]).toEqual([['note', 'note'], 5])
    })

    if (!has('storage')) return

    it('continues its stored state, without the hidden events since', async () => {
      const { bus, reopen } = await open()
      const options = { ...LIST, storeAs: 'notes' }
      const first = createProjection(hiding(bus, forwardsSymbols), options)
      await first.ready
      await publishEvent(bus, { type: 'note', data: 'stored' })
      first.close()
      for (const type of ['secret', 'note']) await publishEvent(bus, { type, data: type })
      const later = hiding((await reopen?.()) as BusLike, forwardsSymbols)
      const reduce = (list: unknown[], { data }: BusEvent) => [...list, `new ${data}`]
      const second = createProjection(later, { ...options, reduce })
      await second.ready
      expect(second.value).toEqual(['stored', 'new note'])
    })

    it('cannot take the storeAs of a projection of its bus', async () => {
      const { bus } = await open()
      const options = { ...LIST, storeAs: 'notes' }
      await createProjection(bus as BusLike, options).ready
      expect(() => createProjection(hiding(bus, forwardsSymbols), options)).toThrow('storeAs must be unique')
    })

    it('cannot have storeAs if the wrapper lacks inheritedId', async () => {
      const wrapper = new Proxy(hiding((await open()).bus, forwardsSymbols), {
        get: (bus, name) => (name === 'inheritedId' ? undefined : Reflect.get(bus, name)),
      })
      expect(() => createProjection(wrapper, { ...LIST, storeAs: 'notes' })).toThrow('storeAs requires')
    })
  })

  it('a snapshot of just { data } is followed by every event since its function was called', async () => {
    const { bus } = await open()
    await publish(bus, 2)
    async function snapshot() {
      await publishEvent(bus, { type: 'paid' })
      await bus.end()
      return { data: 'unpaid' }
    }
    const text = await sseResponse(bus, new Request('http://localhost/'), { snapshot }).text()
    expect(text).toContain(`id: ${bus.epoch}:2\nevent: snapshot\n`)
    expect(text.match(/"type":"(snapshot|tick|paid)"/g)).toEqual(['"type":"snapshot"', '"type":"paid"'])
  })
}
