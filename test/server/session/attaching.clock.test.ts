import { describe, expect, it } from 'vitest'
import { busWith } from '../../support/bus/bus.ts'
import { pass } from '../../support/clock.ts'
import { fakeTime, flushed, Scene } from '../../support/session/session.ts'
import { FakeTransport } from '../../support/session/transport.ts'

describe('attaching with a cursor', () => {
  it('replays what is behind it, each event once with its id, and says when it is complete', async () => {
    const scene = new Scene()
    await scene.publish(3)
    const transport = await scene.attach({ lastEventId: 1, epoch: scene.bus.epoch })
    await scene.publish(1)
    expect(transport.messages.map(({ id }) => id)).toEqual([2, 3, undefined, 4])
    expect(transport.shown).toEqual([2, 3, 'replay_complete', 4])
  })

  it('goes by the cursor, whatever a transport took before', async () => {
    const scene = new Scene()
    const first = await scene.attach()
    await scene.publish(4)
    await scene.drop(first)
    expect((await scene.attach({ lastEventId: 2 })).shown).toEqual([3, 4, 'replay_complete'])
  })

  it('without an epoch is from before a restart if no session of the bus has sent it', async () => {
    const scene = new Scene()
    await scene.publish(3)
    const transport = await scene.attach({ lastEventId: 2 })
    expect(transport.shown).toEqual(['state_resync_required', 1, 2, 3, 'replay_complete'])
  })

  it('without an epoch is a position if an earlier session of the bus has sent it', async () => {
    const earlier = new Scene()
    await earlier.attach()
    await earlier.publish(3)
    earlier.session.close()
    const transport = await new Scene({ bus: earlier.bus }).attach({ lastEventId: 2 })
    expect(transport.shown).toEqual([3, 'replay_complete'])
  })

  it('without an epoch is a position if the application skips to the newest event', async () => {
    const scene = new Scene()
    await scene.publish(3)
    expect((await scene.attach({ lastEventId: 3 })).shown).toEqual(['replay_complete'])
  })

  it('is told once of what has left the ring', async () => {
    const scene = new Scene({}, { ringSize: 2 })
    await scene.publish(5)
    expect((await scene.attach({ lastEventId: 0 })).shown).toEqual([
      'state_resync_required',
      4,
      5,
      'replay_complete',
    ])
  })

  it('of another epoch is told, and gets the ring', async () => {
    const scene = new Scene()
    await scene.publish(2)
    const transport = await scene.attach({ lastEventId: 2, epoch: 'gone' })
    expect(transport.shown).toEqual(['state_resync_required', 1, 2, 'replay_complete'])
    expect(transport.messages[0]?.message).toMatchObject({ data: { reason: 'epoch_reset' } })
  })

  it('moves the cursor after a resync that no event follows, so that a cut there announces nothing twice', async () => {
    const scene = new Scene({}, { ringSize: 0 })
    await scene.publish(3)
    const transport = await scene.attach({ lastEventId: 1 })
    expect(transport.taken).toEqual(['state_resync_required', 'replay_complete', 'cursor 3'])
  })
})

describe('attaching without a cursor', () => {
  it('starts after the head when the session was created', async () => {
    const bus = busWith(2)
    const transport = await new Scene({ bus }).attach()
    bus.publish({ type: 'tick' })
    await flushed()
    expect(transport.taken).toEqual(['cursor 2', 3])
  })

  it('gets what was published before the first transport, in order and with ids', async () => {
    const scene = new Scene()
    await scene.publish(3)
    const transport = await scene.attach()
    expect(transport.messages.map(({ id }) => id)).toEqual([1, 2, 3])
    expect(transport.shown).toEqual([1, 2, 3])
  })

  it('goes on after the last event that a transport took', async () => {
    const scene = new Scene()
    const first = await scene.attach()
    await scene.publish(2)
    await scene.drop(first)
    await scene.publish(2)
    expect((await scene.attach()).shown).toEqual([3, 4])
  })

  it('gets again what the last transport had not taken', async () => {
    const scene = new Scene()
    const first = new FakeTransport({ held: true })
    await scene.attach(undefined, first)
    first.release()
    await scene.publish(2)
    first.release()
    await flushed()
    await scene.drop(first)
    expect((await scene.attach()).shown).toEqual([2])
  })

  it('is told first, and once, of events that left the ring', async () => {
    const scene = new Scene({}, { ringSize: 2 })
    const first = await scene.attach()
    await scene.publish(1)
    await scene.drop(first)
    await scene.publish(5)
    const second = await scene.attach()
    expect(second.shown).toEqual(['state_resync_required', 5, 6])
    await scene.drop(second)
    expect((await scene.attach()).shown).toEqual([])
  })

  it('is not told twice of a gap that was told', async () => {
    const scene = new Scene({}, { ringSize: 0 })
    await scene.publish(2)
    const first = await scene.attach()
    expect(first.shown).toEqual(['state_resync_required'])
    await scene.drop(first)
    expect((await scene.attach()).shown).toEqual([])
  })

  it('gives a client its first cursor once nothing is pending', async () => {
    const scene = new Scene()
    await scene.publish(2)
    const first = await scene.attach()
    expect(first.taken).toEqual([1, 2])
    await scene.drop(first)
    expect((await scene.attach()).taken).toEqual(['cursor 2'])
  })
})

describe('attaching without a cursor after a connection that may be late to notice that its client is gone', () => {
  /** Events and replies that were taken 1000, 499 and 1 ms before the client was noticed to be gone. */
  async function reloaded() {
    fakeTime()
    const scene = new Scene()
    const page = await scene.attach(undefined, new FakeTransport({ noticeMs: 500 }))
    for (const ms of [501, 498, 1]) {
      await scene.publish(1)
      await scene.reply(`R${scene.bus.lastEventId}`)
      await pass(ms)
    }
    await scene.drop(page)
    return scene
  }

  it('gets again what was taken so shortly before the end, replies too', async () => {
    const scene = await reloaded()
    await scene.publish(1)
    expect((await scene.attach()).shown).toEqual([3, 'R3', 5, 'R5', 7])
  })

  it.each([
    ['a lone reply', 1, (scene: Scene) => scene.reply('R')],
    ['every event of a steady stream', 300, (scene: Scene) => scene.bus.publish({ type: 'tick' })],
  ])('gets %s within `noticeMs` again', async (_, count, send) => {
    fakeTime()
    const scene = new Scene()
    const page = await scene.attach(undefined, new FakeTransport({ noticeMs: 100 }))
    for (let n = 0; n < count; n++) await pass(n ? 1 : 100).then(() => Promise.all([send(scene), flushed()]))
    await scene.drop(page)
    const [next] = await Promise.all([scene.attach(), pass(0)])
    expect(next.shown).toEqual(page.shown.slice(-100))
  })

  it('gets what another such client did not take', async () => {
    const scene = await reloaded()
    await scene.drop(await scene.attach(undefined, new FakeTransport({ held: true })))
    expect((await scene.attach()).shown).toEqual([3, 'R3', 5, 'R5'])
  })

  it('changes nothing for a client with a cursor', async () => {
    const scene = await reloaded()
    expect((await scene.attach({ lastEventId: 6 })).shown).toEqual(['replay_complete'])
  })

  it('changes nothing where all was taken long ago, or the session let the transport go', async () => {
    const scene = await reloaded()
    const idle = await scene.attach(undefined, new FakeTransport({ noticeMs: 500 }))
    await pass(500)
    await scene.drop(idle)
    const left = await scene.attach(undefined, new FakeTransport({ noticeMs: 500 }))
    await scene.publish(1)
    scene.session.detach(left)
    expect([left.shown, (await scene.attach()).shown]).toEqual([[9], []])
  })
})

describe('a transport that is attached', () => {
  it('gets what is published from then on', async () => {
    const scene = new Scene()
    const transport = await scene.attach()
    await scene.publish(2)
    expect(transport.shown).toEqual([1, 2])
    expect(scene.session.state).toBe('attached')
  })

  it('gets nothing before `attach` has returned', () => {
    const scene = new Scene()
    scene.bus.publish({ type: 'tick' })
    const transport = new FakeTransport()
    expect(scene.session.attach(transport)).toBe(true)
    expect(transport.taken).toEqual([])
  })

  it('may be attached again, and nothing happens', async () => {
    const scene = new Scene()
    const transport = await scene.attach()
    await scene.publish(1)
    expect(scene.session.attach(transport, { lastEventId: 0 })).toBe(true)
    await flushed()
    expect(transport.shown).toEqual([1])
    expect(transport.closes).toEqual([])
    expect(scene.hooks).toEqual([])
  })

  it('is refused where it is over already, and the one that lives stays', async () => {
    const scene = new Scene()
    const living = await scene.attach()
    const dead = new FakeTransport()
    dead.drop()
    expect(scene.session.attach(dead)).toBe(false)
    await scene.publish(1)
    expect(living.shown).toEqual([1])
    expect(scene.hooks).toEqual([])
  })

  it('needs no `cursor`, and its sends no promise', async () => {
    const scene = new Scene()
    const sent: unknown[] = []
    const transport = {
      send: (message: unknown, id?: number) => void sent.push(id ?? message),
      close: () => {},
      isClosed: false,
      closed: new Promise<void>(() => {}),
    }
    scene.session.attach(transport)
    await scene.publish(1)
    await scene.reply('R')
    await scene.publish(1)
    expect(sent).toEqual([1, 'R', 3])
  })

  it('that is over after a send without a promise has not taken it', async () => {
    const scene = new Scene()
    const transport = {
      send() {
        transport.isClosed = true
      },
      close: () => {},
      isClosed: false,
      closed: new Promise<void>(() => {}),
    }
    scene.session.attach(transport)
    await scene.publish(1)
    expect(scene.session.state).toBe('detached')
    expect((await scene.attach()).shown).toEqual([1])
  })
})

describe('taking over', () => {
  it('tells the replaced transport and closes it', async () => {
    const scene = new Scene()
    const first = await scene.attach()
    const second = await scene.attach()
    expect(first.closes).toEqual(['session_taken_over'])
    expect(second.closes).toEqual([])
    expect(scene.hooks).toEqual(['replace'])
    expect(scene.session.state).toBe('attached')
  })

  it('leaves one subscriber, and events for the new one only', async () => {
    const scene = new Scene()
    const transports = [await scene.attach(), await scene.attach(), await scene.attach()]
    expect(scene.bus.subscriberCount).toBe(1)
    await scene.publish(1)
    expect(transports.map((one) => one.shown)).toEqual([[], [], [1]])
  })

  it('twice in one tick ends with the newest', async () => {
    const scene = new Scene()
    const [first, second] = [new FakeTransport(), new FakeTransport()]
    scene.session.attach(first)
    scene.session.attach(second)
    await scene.publish(1)
    expect([first.taken, second.shown]).toEqual([[], [1]])
    expect(first.closes).toEqual(['session_taken_over'])
  })

  it('is not undone by a late close or detach of the replaced one', async () => {
    const scene = new Scene()
    const first = await scene.attach()
    await scene.attach()
    await scene.drop(first)
    scene.session.detach(first)
    expect(scene.session.state).toBe('attached')
    expect(scene.hooks).toEqual(['replace'])
  })

  it('counts nothing that the replaced one takes late', async () => {
    const scene = new Scene()
    const taken: (() => void)[] = []
    const slow = {
      send: () => new Promise<void>((resolve) => taken.push(resolve)),
      close: () => {},
      isClosed: false,
      closed: new Promise<void>(() => {}),
    }
    scene.session.attach(slow)
    await scene.publish(1)
    const second = new FakeTransport({ held: true })
    await scene.attach(undefined, second)
    taken[0]?.()
    await flushed()
    await scene.drop(second)
    expect((await scene.attach()).shown).toEqual([1])
  })

  it('by a request that may be an old one gives no reason, so that a live client comes back', async () => {
    const scene = new Scene()
    const live = await scene.attach({ lastEventId: 0 })
    const late = await scene.attach({ lastEventId: 0 })
    const back = await scene.attach({ lastEventId: 0 })
    await scene.publish(1)
    expect([live.closes, late.closes, back.closes]).toEqual([[undefined], [undefined], []])
    expect(back.shown).toEqual(['replay_complete', 1])
  })

  it('tells one of two clients that both come back: the newest has the session', async () => {
    fakeTime()
    const scene = new Scene()
    const closesOf = async (count: number) => {
      const transports: FakeTransport[] = []
      while (transports.length < count) transports.push(await scene.attach({ lastEventId: 0 }))
      return transports.slice(0, -1).flatMap(({ closes }) => closes)
    }
    await pass(60_000)
    expect(await closesOf(5)).toEqual([undefined, undefined, 'session_taken_over', 'session_taken_over'])
    await pass(10_001)
    expect(await closesOf(2)).toEqual([undefined])
  })

  it('takes the slot of the replaced one on a bus that is full', async () => {
    const scene = new Scene({}, { maxSubscribers: 1 })
    await scene.attach()
    const second = await scene.attach()
    await scene.publish(1)
    expect(second.shown).toEqual([1])
  })
})

describe('without a subscriber slot', () => {
  it('a transport is told and closed, and the session stays as it was', async () => {
    const scene = new Scene({}, { maxSubscribers: 1 })
    const other = scene.bus.subscribe()
    const transport = new FakeTransport()
    expect(scene.session.attach(transport)).toBe(false)
    expect(transport.closes).toEqual(['subscriber_limit_exceeded'])
    expect(scene.session.state).toBe('detached')
    await other.return()
    await scene.publish(1)
    expect((await scene.attach()).shown).toEqual([1])
  })
})

describe('a bus that does something while it is subscribed to', () => {
  it('and fails has a transport closed, the replaced one too, and the session waits', async () => {
    const scene = new Scene()
    const first = await scene.attach()
    const { subscribe } = scene.bus
    scene.bus.subscribe = () => {
      throw new Error('away')
    }
    const second = new FakeTransport()
    expect(scene.session.attach(second)).toBe(false)
    expect([first.isClosed, second.closes]).toEqual([true, ['error']])
    expect(scene.session.state).toBe('detached')
    expect(scene.hooks).toEqual(['detach'])
    scene.bus.subscribe = subscribe
    await scene.publish(1)
    expect((await scene.attach()).shown).toEqual([1])
  })

  it('and whose owner closes the session then leaves no subscriber', async () => {
    const scene: Scene = new Scene({}, { ringSize: 0, onDiagnostic: () => scene.session.close() })
    await scene.publish(3)
    const transport = new FakeTransport()
    expect(scene.session.attach(transport, { lastEventId: 0 })).toBe(false)
    expect(transport.closes).toEqual(['gone'])
    expect(scene.bus.subscriberCount).toBe(0)
  })

  it('and whose owner attaches another transport then has one attached in the end', async () => {
    const inner = new FakeTransport()
    const scene: Scene = new Scene(
      {},
      {
        ringSize: 0,
        onDiagnostic: ({ type }) => type === 'state_resync_required' && scene.session.attach(inner),
      },
    )
    await scene.publish(3)
    const outer = new FakeTransport()
    expect(scene.session.attach(outer, { lastEventId: 0 })).toBe(true)
    await flushed()
    expect(inner.closes).toEqual(['session_taken_over'])
    expect(outer.shown).toEqual(['state_resync_required', 'replay_complete'])
    expect(scene.bus.subscriberCount).toBe(1)
  })
})
