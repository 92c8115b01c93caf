/** Sessions on a bus whose events, confirmations and sends may each take any time. */

import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { type BusEvent, EventBus, type Frame, type PublishInput } from '../../../src/index.ts'
import { ResumableSession, type TransportStream } from '../../../src/server/session/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { AsyncBus } from '../../support/session/async-bus.ts'

type Step =
  | { readonly do: 'publish' | 'reply' | 'recreate' }
  /** The client is cut, has lost so many of the last messages, and comes back. */
  | { readonly do: 'cut'; readonly lost: number }

const steps: fc.Arbitrary<Step[]> = fc.array(
  fc.oneof(
    { weight: 6, arbitrary: fc.record({ do: fc.constantFrom('publish' as const, 'reply' as const) }) },
    { weight: 3, arbitrary: fc.record({ do: fc.constant('cut' as const), lost: fc.nat({ max: 5 }) }) },
    { weight: 1, arbitrary: fc.record({ do: fc.constant('recreate' as const) }) },
  ),
  { maxLength: 25, size: 'max' },
)

/** Where an event or a reply stands among all events of all epochs. */
type Place = number

class ScheduledBus extends AsyncBus {
  readonly #scheduler: fc.Scheduler
  readonly #epochs: string[] = []
  /** Ordinary events, by the order in which they were delivered. */
  readonly events: Place[] = []

  constructor(scheduler: fc.Scheduler) {
    super()
    this.#scheduler = scheduler
    this.recreate()
  }

  placeOf(epoch: string, id: number): Place {
    return this.#epochs.indexOf(epoch) * 1000 + id
  }

  override recreate(): void {
    const inner = new EventBus()
    this.inner = inner
    this.#epochs.push(inner.epoch)
    const publish = inner.publish.bind(inner)
    inner.publish = (input) => {
      const event = publish(input)
      if (event?.type === 'tick') this.events.push(this.placeOf(inner.epoch, event.id))
      return event
    }
  }

  override publish(input: PublishInput): Promise<BusEvent | undefined> {
    const published = super.publish(input)
    void this.#scheduler.schedule(Promise.resolve(), 'deliver').then(() => this.deliver())
    void this.#scheduler.schedule(Promise.resolve(), 'resolve').then(() => this.resolve())
    return published
  }
}

interface Received {
  readonly message: unknown
  readonly id: number | undefined
}

/** A client that comes back with its cursor, whatever it has lost. */
class Client {
  /** The events and the replies that it has read. */
  readonly read: (Place | string)[] = []
  readonly #bus: ScheduledBus
  readonly #session: ResumableSession
  readonly #scheduler: fc.Scheduler
  #cursor: { lastEventId: number; epoch: string }
  #received: Received[] = []
  #cut = () => {}

  constructor(bus: ScheduledBus, session: ResumableSession, scheduler: fc.Scheduler) {
    this.#bus = bus
    this.#session = session
    this.#scheduler = scheduler
    this.#cursor = { lastEventId: 0, epoch: bus.epoch }
  }

  cut(lost: number): void {
    this.#cut()
    for (const { message, id } of this.#received.slice(0, Math.max(0, this.#received.length - lost))) {
      this.#take(message as Frame | string | undefined, id)
    }
    this.#received = []
  }

  connect(): void {
    const received: Received[] = []
    this.#received = received
    let close = () => {}
    const closed = new Promise<void>((resolve) => {
      close = resolve
    })
    const send = async (message: unknown, id?: number) => {
      await this.#scheduler.schedule(Promise.resolve(), 'send')
      if (transport.isClosed) throw new Error('closed')
      received.push({ message, id })
    }
    const transport: TransportStream & { isClosed: boolean } = {
      isClosed: false,
      closed,
      send,
      cursor: (id) => send(undefined, id),
      close() {
        transport.isClosed = true
        close()
      },
    }
    this.#cut = () => transport.close()
    this.#session.attach(transport, this.#cursor)
  }

  #take(message: Frame | string | undefined, id: number | undefined): void {
    if (typeof message === 'string') this.read.push(message)
    else if (message?.type === 'state_resync_required') {
      const { earliestAvailableId, epoch } = (message as Extract<Frame, { type: 'state_resync_required' }>)
        .data
      this.#cursor = { lastEventId: earliestAvailableId - 1, epoch }
    }
    if (id === undefined) return
    this.#cursor = { ...this.#cursor, lastEventId: id }
    if (message !== undefined) this.read.push(this.#bus.placeOf(this.#cursor.epoch, id))
  }
}

it(
  'no reply is lost, and each is read between the events before it and those after it, however long each of them takes',
  async () => {
    await fc.assert(
      fc.asyncProperty(fc.scheduler(), steps, async (scheduler, plan) => {
        const bus = new ScheduledBus(scheduler)
        const session = new ResumableSession({ id: 's', bus, graceMs: Infinity, stallTimeoutMs: 0 })
        const client = new Client(bus, session, scheduler)
        const replies = new Map<string, Place>()
        const play: Record<Step['do'], (step: Step) => void> = {
          publish: () => void bus.publish({ type: 'tick' }),
          reply() {
            const text = `R${replies.size}`
            replies.set(text, bus.placeOf(bus.epoch, bus.lastEventId))
            session.reply(text)
          },
          cut(step) {
            client.cut((step as { lost: number }).lost)
            client.connect()
          },
          // Its subscribers hear nothing more.
          recreate() {
            client.cut(0)
            bus.recreate()
            client.connect()
          },
        }
        client.connect()
        scheduler.scheduleSequence(
          plan.map((step) => ({ label: step.do, builder: async () => play[step.do](step) })),
        )
        await scheduler.waitIdle()
        client.cut(0)
        client.connect()
        await scheduler.waitIdle()
        client.cut(0)

        const { read } = client
        const events = read.filter((one) => typeof one === 'number')
        expect(events).toEqual([...new Set(events)].sort((a, b) => a - b))
        const lastEpoch = bus.placeOf(bus.epoch, 0)
        expect(events.filter((place) => place > lastEpoch)).toEqual(
          bus.events.filter((place) => place > lastEpoch),
        )
        for (const [text, head] of replies) {
          const at = read.indexOf(text)
          expect(at, `${text} was read`).toBeGreaterThanOrEqual(0)
          expect(read.slice(0, at).filter((one) => typeof one === 'number' && one > head)).toEqual([])
          expect(read.slice(at).filter((one) => typeof one === 'number' && one <= head)).toEqual([])
        }
        session.close()
      }),
      runs(300),
    )
  },
  PROPERTY_TIMEOUT,
)
