import { type Arbitrary, constantFrom, integer, nat, record } from 'fast-check'
import { EventBus } from '../core/bus.ts'
import type { BusEvent, PublishInput } from '../core/event.ts'
import { type SseStreamOptions, sseResponse } from '../server/web/index.ts'
import { STREAM_RULES } from '../server/web/options.ts'
import { SseRequest } from '../server/web/request.ts'
import { check, isThenable, wrongType } from '../util/check.ts'
import { invalidArgument } from '../util/errors.ts'
import { optionOf, plainOptions } from '../util/instance-options.ts'
import { type OptionRules, readOptions } from '../util/read-options.ts'
import { busOptionsFor } from './bus-options.ts'
import { type Fault, faultyFetch } from './faulty-fetch.ts'
import { assertProperty, type CheckParameters, nextTurn, type Trial } from './property.ts'
import { checkArbitrary, faultPlans } from './scenarios.ts'
import { countOf, isEqual, show } from './values.ts'
import { Violation } from './violation.ts'

/** The SSE client that `checkConsumer` tests, with the events to send and the result to expect. */
export interface ConsumerSubject<Events extends readonly PublishInput[], Result> {
  /** Generates the events of each scenario, as inputs for `publish`. */
  events: Arbitrary<Events>
  /** Reads the stream at any URL through this `fetch` until it ends, and returns a result. */
  consume(fetch: typeof globalThis.fetch): Result | PromiseLike<Result>
  /** Returns the expected result for these events. The result of `consume` must deeply equal it. */
  expected(events: NoInfer<Events>): Result | PromiseLike<Result>
  /**
   * Generates the faults of each scenario, one per request. Default: resets, early closes and gateway errors. None occurs until the client
   * has received the SSE line `retry: 1`, which shortens its reconnect delay to 1 ms.
   */
  faults?: Arbitrary<readonly Fault[]> | undefined
  /** Options for `sseResponse`, such as `snapshot`. Called once for each bus. Without a snapshot, a new client gets all events. */
  streamOptions?: ((bus: EventBus) => SseStreamOptions) | undefined
  /**
   * Makes the ring hold only one to three events, so that the consumer gets `state_resync_required` and has to recover,
   * from a snapshot or through `respond`. Default: false.
   */
  overflow?: boolean | undefined
  /**
   * Serves the consumer's other requests, such as the one that reloads its state after a gap. `published` has all events
   * so far, including those that have left the ring. Return `undefined` to serve the stream instead. Faults are not
   * applied to the responses that you return. Default: every request gets the stream.
   */
  respond?:
    | ((
        request: Request,
        published: readonly (NoInfer<Events>[number] & { readonly id: number })[],
      ) => Response | undefined | PromiseLike<Response | undefined>)
    | undefined
}

type AnyConsumer = ConsumerSubject<readonly PublishInput[], unknown>

interface ConsumerScenario {
  readonly faults: readonly Fault[]
  readonly events: readonly PublishInput[]
  /** How many of the events are published after the first connection has opened. */
  readonly liveCount: number
  readonly chunkBytes: number
  /** Only with `overflow`. */
  readonly ringSize?: number
}

const SUBJECT_RULES = {
  events: {},
  consume: { type: 'function', required: true },
  expected: { type: 'function', required: true },
  faults: {},
  streamOptions: { type: 'function' },
  overflow: { type: 'boolean', default: false },
  respond: { type: 'function' },
} as const satisfies OptionRules<AnyConsumer>

const RETRY_BLOCK_BYTES = 'retry: 1\n\n'.length
/** A consumer needs one request after its last fault, and may send one more to learn that the bus has ended. */
const SPARE_REQUESTS = 5
const SPARE_READS = 100
const MAX_OTHER_REQUESTS = 1000

/**
 * Checks that a consumer of an SSE stream computes the right result despite disconnects, gateway errors and split
 * chunks. With `overflow`, it must also recover from gaps.
 *
 * On failure, rejects with an error that has a `ViolationCode` as its `code`, the `seed`, the readable `steps` and the
 * shrunk `scenario`. Rejects with `code: 'invalid_argument'` for an invalid argument.
 *
 * @example
 * ```ts
 * import fc from 'fast-check'
 * import { connectBus } from 'resumable-bus/client'
 * import { checkConsumer } from 'resumable-bus/testing'
 *
 * await checkConsumer({
 *   events: fc.array(fc.record({ type: fc.constant('text'), data: fc.string() })),
 *   async consume(fetch) {
 *     let text = ''
 *     for await (const frame of connectBus('http://localhost/events', { fetch })) {
 *       if (frame.type === 'text') text += frame.data
 *     }
 *     return text
 *   },
 *   expected: (events) => events.map(({ data }) => data).join(''),
 * })
 * ```
 */
export async function checkConsumer<Events extends readonly PublishInput[], Result>(
  subject: ConsumerSubject<Events, Result>,
  parameters: CheckParameters = {},
): Promise<void> {
  const { events, faults, overflow } = readOptions(check('subject', subject, 'object'), SUBJECT_RULES)
  const scenarios = record<ConsumerScenario>({
    faults: checkArbitrary('faults', faults ?? quickFaultPlans()),
    events: checkArbitrary('events', events),
    liveCount: nat(5),
    chunkBytes: constantFrom(Infinity, 1, 7, 64),
    ...(overflow && { ringSize: integer({ min: 1, max: 3 }) }),
  })
  const run = (scenario: ConsumerScenario, trial: Trial) =>
    runConsumer(subject as unknown as AnyConsumer, scenario, trial)
  await assertProperty({ name: 'checkConsumer', scenarios, run }, parameters)
}

/** A client would wait seconds after a stall, and after any fault that comes before it has read `retry:`. */
function quickFaultPlans(): Arbitrary<Fault[]> {
  return faultPlans({ kinds: ['reset', 'close', 'status'] }).map(([first, ...rest]): Fault[] => {
    if (!first) return []
    if (first.kind === 'status') return [{ kind: 'reset', afterBytes: RETRY_BLOCK_BYTES }, first, ...rest]
    return [{ ...first, afterBytes: first.afterBytes + RETRY_BLOCK_BYTES }, ...rest]
  })
}

async function runConsumer(subject: AnyConsumer, scenario: ConsumerScenario, trial: Trial): Promise<void> {
  const { events, faults, liveCount, chunkBytes, ringSize } = scenario
  if (!Array.isArray(events)) throw wrongType('each value of events', 'an array', events)
  if (ringSize) trial.step(`create a bus with ringSize ${ringSize}`)
  const bus = new EventBus({ ...busOptionsFor(trial), ringSize: ringSize ?? events.length })
  trial.defer(() => bus.close({ drain: false }))
  const given = subject.streamOptions?.(bus)
  if (isThenable(given)) throw invalidArgument('streamOptions must be synchronous, but it returned a promise')
  const options: SseStreamOptions = {
    retryMs: 1,
    from: given?.snapshot ? undefined : 'earliest',
    ...plainOptions(given ?? {}, STREAM_RULES),
  }
  const unpublished = [...events]
  const published: BusEvent[] = []
  const publish = (count: number) => {
    const inputs = unpublished.splice(0, count)
    if (inputs.length > 0) trial.step(`publish ${show(inputs)}`)
    for (const input of inputs) {
      const event = bus.publish(input)
      if (event) published.push(event)
      else trial.fail(invalidArgument(`events has an input that publish refuses: ${show(input)}`))
    }
  }
  const publishRest = () => {
    publish(Infinity)
    bus.end()
  }
  const stream = (request: Request) => {
    // Only after the consumer has begun to read. Otherwise a snapshot would hold every event, and its reducer would never run.
    if (!bus.ended) nextTurn().then(publishRest).catch(trial.fail)
    try {
      if (bus.earliestAvailableId > 1) startAtZero(request, options)
      return sseResponse(bus, request, options)
    } catch (error) {
      // The consumer would take an invalid option for a network error, and retry.
      trial.fail(error)
      throw error
    }
  }
  const send = faultyFetch(stream, faults, { chunkBytes })
  const maxRequests = faults.length + SPARE_REQUESTS
  let requests = 0

  publish(events.length - liveCount)
  trial.step(
    `start the consumer${chunkBytes < Infinity ? `, with chunks of ${countOf(chunkBytes, 'byte')}` : ''}`,
  )
  const fetchStream: typeof fetch = async (input, init) => {
    const fault = faults[requests++]
    if (requests > maxRequests)
      trial.fail(new Violation('hung', 'the consumer keeps reconnecting after the stream has ended'))
    // A 204 stops most abandoned consumers. Any other is left waiting, or its loop could starve the event loop.
    if (requests > 2 * maxRequests) return new Promise<never>(() => {})
    if (trial.isOver || requests > maxRequests) return new Response(null, { status: 204 })
    const cursor = new Headers(init?.headers ?? (input as Request).headers).get('last-event-id')
    trial.step(`request ${requests}${cursor ? ` with Last-Event-ID ${cursor}` : ''}: ${describeFault(fault)}`)
    return limitReads(await send(input, init), trial)
  }
  const respond = optionOf(subject, 'respond')
  const result = await subject.consume(
    respond
      ? withOtherRoutes(fetchStream, (request) => respond(request, [...published]), trial)
      : fetchStream,
  )
  if (requests === 0)
    throw new Violation('mismatch', 'consume returned without calling the fetch that it was given')
  const expected = await subject.expected(events)
  if (!isEqual(result, expected))
    throw new Violation('mismatch', `expected ${show(expected)}, got ${show(result)}`)
}

/** `from: 'earliest'` announces no gap, so a client without a cursor could not know that it lacks the first events. */
function startAtZero({ headers, url }: Request, { from, lastEventIdParam }: SseStreamOptions): void {
  const hasCursor = new SseRequest({ url }, (name) => headers.get(name)).cursor(lastEventIdParam)
  if (from === 'earliest' && !hasCursor) headers.set('last-event-id', '0')
}

function withOtherRoutes(
  fetchStream: typeof fetch,
  respond: (request: Request) => Response | undefined | PromiseLike<Response | undefined>,
  trial: Trial,
): typeof fetch {
  let requests = 0
  return async (input, init) => {
    const request = new Request(
      (input as Request)?.headers ? (input as Request).clone() : new URL(`${input}`, 'http://localhost'),
      init,
    )
    let response: Response | undefined
    try {
      response = await respond(request)
    } catch (error) {
      // The consumer would take it for a network error, and retry.
      trial.fail(error)
      throw error
    }
    if (response === undefined) return fetchStream(input, init)
    if (++requests > MAX_OTHER_REQUESTS)
      trial.fail(new Violation('hung', 'the consumer keeps sending requests'))
    // Events may be published while the response is on its way.
    await nextTurn()
    if (trial.isOver) return new Promise<never>(() => {})
    trial.step(`respond to ${request.method} ${new URL(request.url).pathname}`)
    return response
  }
}

/** A loop that ignores `done` or a read error never yields to the event loop, so the timeout could not stop it. */
function limitReads(response: Response, trial: Trial): Response {
  const { body } = response
  if (!body) return response
  const getReader = body.getReader.bind(body)
  let emptyReads = 0
  body.getReader = (() => {
    const reader = getReader()
    const read = reader.read.bind(reader)
    reader.read = async () => {
      if (++emptyReads > SPARE_READS) {
        trial.fail(new Violation('hung', 'the consumer keeps reading after the body has ended or failed'))
        return new Promise<never>(() => {})
      }
      const result = await read()
      if (!result.done) emptyReads = 0
      return result
    }
    return reader
  }) as typeof getReader
  return response
}

function describeFault(fault: Fault | undefined): string {
  if (!fault) return 'no fault'
  return fault.kind === 'status'
    ? `status ${fault.status}`
    : `${fault.kind} after ${countOf(fault.afterBytes, 'byte')}`
}
