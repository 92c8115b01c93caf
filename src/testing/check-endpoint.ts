import { type Arbitrary, boolean, constant, pre, record } from 'fast-check'
import { isLastFrame } from '../client/last-frame.ts'
import { EventBus } from '../core/bus.ts'
import type { AnyEvents, BusEvent, EventMap, EventOf, PublishInput } from '../core/event.ts'
import { check, wrongType } from '../util/check.ts'
import { invalidArgument } from '../util/errors.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { busOptionsFor } from './bus-options.ts'
import { EndpointClient } from './endpoint-client.ts'
import { EndpointConnection } from './endpoint-connection.ts'
import { faultyFetch, type RequestHandler } from './faulty-fetch.ts'
import { checkExpectations, type StreamExpectations } from './invariants.ts'
import { assertProperty, type CheckParameters, nextTurn, type Trial, waitAtMost } from './property.ts'
import {
  type BusScenario,
  type BusStep,
  boundaryScenarios,
  busScenarios,
  checkArbitrary,
  sampleEvent,
} from './scenarios.ts'
import { countOf, show } from './values.ts'
import { Violation } from './violation.ts'

/** Creates the route under test for a new bus. */
export type EndpointFactory<Events extends EventMap<Events> = AnyEvents> = (
  bus: EventBus<Events>,
) => RequestHandler | Promise<RequestHandler>

/** The events that `checkEndpoint` publishes, what the route is expected to do with them, and fast-check's parameters. */
export interface EndpointParameters<Events = AnyEvents, State = unknown>
  extends CheckParameters,
    StreamExpectations<EventOf<Events>, State> {
  /**
   * Generates the events of each scenario, as inputs for `publish`. The list repeats if a scenario needs more; an empty
   * one skips the scenario. Default: `message` events with `{ n, text }`.
   */
  events?: Arbitrary<readonly PublishInput<Events>[]> | undefined
}

interface EndpointScenario {
  /** Whether the client must catch up before the bus ends. It shrinks first, since without it a lost event costs no timeout. */
  readonly mustCatchUp: boolean
  readonly plan: BusScenario
  readonly events: readonly PublishInput[] | undefined
}

const ENDPOINT_RULES = {
  events: {},
  filter: { type: 'function' },
  state: { type: 'object' },
} as const satisfies OptionRules<Omit<EndpointParameters, keyof CheckParameters>>

/** How long a `read` step waits for an event that is due. Only the last step has to get it. */
const READ_PATIENCE_MS = 10
/** How long a new client waits for its first ID at the end. None may be due, and the route may keep its response open. */
const FIRST_ID_PATIENCE_MS = 100
/** Reconnects in a row that may bring nothing. */
const MAX_FRUITLESS = 2

/**
 * Checks that an SSE route upholds the replay invariants through publishes, disconnects, and overflows of the queue and
 * the ring. The route receives `GET http://localhost/events`, with `Last-Event-ID` as `EventSource` would send it. No
 * socket is opened.
 *
 * On failure, rejects with an error that has a `ViolationCode` as its `code`, the `seed`, the readable `steps` and the
 * shrunk `scenario`. Rejects with `code: 'invalid_argument'` for an invalid argument.
 *
 * @example
 * ```ts
 * import { checkEndpoint } from 'resumable-bus/testing'
 * import { sseResponse } from 'resumable-bus/web'
 *
 * await checkEndpoint((bus) => (request) => sseResponse(bus, request))
 * ```
 */
export async function checkEndpoint<Events extends EventMap<Events> = AnyEvents, State = unknown>(
  createEndpoint: EndpointFactory<Events>,
  parameters: EndpointParameters<NoInfer<Events>, State> = {},
): Promise<void> {
  check('createEndpoint', createEndpoint, 'function')
  const { filter, state } = readOptions(check('parameters', parameters, 'object'), ENDPOINT_RULES)
  const expectations = checkExpectations({ filter, state })
  const events = checkArbitrary<EndpointScenario['events']>(
    'events',
    parameters.events ?? constant(undefined),
  )
  await assertProperty<EndpointScenario>(
    {
      name: 'checkEndpoint',
      scenarios: record({ mustCatchUp: boolean(), plan: busScenarios(), events }),
      examples: parameters.events
        ? []
        : boundaryScenarios().map((plan) => ({ mustCatchUp: false, plan, events: undefined })),
      run: (scenario, trial) =>
        new EndpointRun(scenario, expectations, trial).run(createEndpoint as unknown as EndpointFactory),
    },
    parameters,
  )
}

/** Records every event, also those that the route publishes, and shows when the route reads the head for a snapshot. */
class ObservedBus extends EventBus {
  readonly published: BusEvent[] = []
  onHeadRead: (() => void) | undefined

  override get lastEventId(): number {
    this.onHeadRead?.()
    return super.lastEventId
  }

  override publish(input: PublishInput): BusEvent | undefined {
    const event = super.publish(input)
    // By ID, since a nested publish returns first.
    if (event) this.published[event.id - 1] = event
    return event
  }
}

class EndpointRun {
  readonly #scenario: EndpointScenario
  readonly #expectations: StreamExpectations
  readonly #trial: Trial
  readonly #bus: ObservedBus
  #fetch!: typeof fetch
  #client: EndpointClient
  #connection: EndpointConnection | undefined
  #disconnected = new AbortController()

  constructor(scenario: EndpointScenario, expectations: StreamExpectations, trial: Trial) {
    const { ringSize, maxQueued } = scenario.plan
    this.#scenario = scenario
    this.#expectations = expectations
    this.#trial = trial
    trial.step(`create a bus with ringSize ${ringSize} and maxQueued ${maxQueued}`)
    this.#bus = new ObservedBus({ ...busOptionsFor(trial), ringSize, maxQueued })
    this.#client = new EndpointClient(this.#bus, this.#bus.published, 0, expectations)
    trial.defer(() => {
      this.#disconnect()
      this.#bus.close({ drain: false })
    })
  }

  async run(createEndpoint: EndpointFactory): Promise<void> {
    const { plan, events } = this.#scenario
    if (events !== undefined && !Array.isArray(events))
      throw wrongType('each value of events', 'an array', events)
    pre(events?.length !== 0)
    this.#fetch = faultyFetch(
      check('the result of createEndpoint', await createEndpoint(this.#bus), 'function'),
    )
    for (const step of plan.steps) await this.#take(step)
    await this.#finish()
  }

  async #take(step: BusStep): Promise<void> {
    if (step.kind === 'connect') {
      if (step.from === 'live')
        this.#client = new EndpointClient(this.#bus, this.#bus.published, undefined, this.#expectations)
      await this.#connect(step.racing)
    } else if (step.kind === 'publish') this.#publish(step.count)
    else if (!this.#connection) return
    else if (step.kind === 'read') {
      this.#trial.step(`read up to ${countOf(step.count, 'frame')}`)
      for (let left = step.count; left > 0 && (await this.#isReadable()); left--) this.#readBlock()
    } else {
      this.#trial.step('disconnect')
      this.#disconnect()
    }
  }

  /** One more event exposes a gap at the end, and ending the bus spares waiting for events that will never come. */
  async #finish(): Promise<void> {
    if (!this.#connection) await this.#connect(false)
    this.#publish(1)
    if (this.#scenario.mustCatchUp && this.#client.isBehind) {
      this.#trial.step('read all events while the bus is still open')
      await this.#catchUp()
    }
    this.#trial.step('end the bus and read the rest')
    this.#bus.end()
    await this.#catchUp()
  }

  async #catchUp(): Promise<void> {
    const client = this.#client
    for (let fruitless = 0; ; ) {
      const before = client.audit.position.id
      const connection = this.#connection
      while (this.#connection) {
        if (client.isBehind) await this.#connection.receive()
        else if (client.audit.position.id === undefined) {
          if (!(await waitAtMost(FIRST_ID_PATIENCE_MS, this.#connection.receive()))) break
        } else if (!(await this.#isReadable())) break
        this.#readBlock()
      }
      fruitless = client.audit.position.id === before ? fruitless + 1 : 0
      if (!client.isBehind) break
      if (fruitless > MAX_FRUITLESS) {
        // The error explains why the events never arrived.
        if (connection?.failure) throw connection.failure.cause
        break
      }
      await this.#connect(false)
    }
    if (client.isBehind || this.#bus.ended) client.audit.finish()
  }

  #publish(count: number, when = ''): void {
    const { events } = this.#scenario
    this.#trial.step(`publish ${countOf(count, 'event')}${when}`)
    for (let left = count; left > 0; left--) {
      const { length } = this.#bus.published
      const input = events ? (events[length % events.length] as PublishInput) : sampleEvent(length + 1)
      const event = this.#bus.publish(input)
      if (this.#bus.ended) throw new Violation('mismatch', 'the endpoint ended or closed the bus')
      if (!event) throw invalidArgument(`events has an input that publish refuses: ${show(input)}`)
    }
  }

  async #connect(isRacing: boolean): Promise<void> {
    const { cursor } = this.#client
    const verb = this.#connection ? 'reconnect' : 'connect'
    this.#trial.step(`${verb} ${cursor === undefined ? 'as a new client' : `with Last-Event-ID ${cursor}`}`)
    this.#disconnect()
    this.#disconnected = new AbortController()
    const headers = { accept: 'text/event-stream', ...(cursor !== undefined && { 'last-event-id': cursor }) }
    const response = this.#fetch('/events', { headers, signal: this.#disconnected.signal })
    await Promise.all([response, isRacing && this.#race(response)])
    this.#connection = new EndpointConnection(await response)
  }

  /** Publishes at the handler's first `await`, and again at the one after it reads the head, if it does. */
  async #race(response: Promise<Response>): Promise<void> {
    this.#publish(1, ' while the handler runs')
    const hasReadHead = await new Promise<boolean>((resolve, reject) => {
      this.#bus.onHeadRead = () => resolve(true)
      response.then(nextTurn).then(resolve, reject)
    })
    if (hasReadHead) this.#publish(1, ' after the handler has read lastEventId')
  }

  #disconnect(): void {
    this.#disconnected.abort()
    this.#connection = undefined
  }

  /** Whether a block or the end of the response arrives soon. */
  async #isReadable(): Promise<boolean> {
    if (!this.#connection) return false
    if (this.#connection.blocks.length > 0) return true
    const received = this.#connection.receive()
    if (this.#client.isBehind) return waitAtMost(READ_PATIENCE_MS, received)
    return Promise.race([received.then(() => true), nextTurn()])
  }

  #readBlock(): void {
    const { position } = this.#client.audit
    const before = position.id ?? 0
    const block = this.#connection?.blocks.shift()
    if (!block || isLastFrame(this.#client.take(block)?.type ?? '')) this.#disconnect()
    if ((position.id ?? 0) > before) this.#trial.noteProgress()
  }
}
