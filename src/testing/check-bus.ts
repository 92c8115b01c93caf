import type { BusLike, SubscribeOptions } from '../core/bus-like.ts'
import type { BusEvent } from '../core/event.ts'
import { check, wrongType } from '../util/check.ts'
import { BusModel } from './bus-model.ts'
import { describeFrame, type ReceivedFrame, ReplayAudit } from './invariants.ts'
import { assertProperty, type CheckParameters, type Trial } from './property.ts'
import {
  type BusScenario,
  type BusStep,
  boundaryScenarios,
  busScenarios,
  type StartPoint,
  sampleEvent,
  thresholdScenarios,
} from './scenarios.ts'
import { countOf, isEqual, show } from './values.ts'
import { Violation } from './violation.ts'

/** Creates a new, empty bus with these options. `checkBus` closes it. */
export type BusFactory = (options: { ringSize: number; maxQueued: number }) => BusLike | Promise<BusLike>

type FrameIterator = AsyncIterator<ReceivedFrame, unknown>

/** More than a scenario publishes. */
const AMPLE_QUEUE = 1024

/**
 * Checks a bus against a model: IDs, replay, resync, the warning at 75% and its reset at 37.5%, eviction, `end` and
 * `close`. An asynchronous `publish` must resolve only when the subscribers of this bus have the event queued.
 *
 * On failure, rejects with an error that has a `ViolationCode` as its `code`, the `seed`, the readable `steps` and the
 * shrunk `scenario`. Rejects with `code: 'invalid_argument'` for an invalid argument.
 *
 * @example
 * ```ts
 * import { EventBus } from 'resumable-bus'
 * import { checkBus } from 'resumable-bus/testing'
 *
 * await checkBus(({ ringSize, maxQueued }) => new EventBus({ ringSize, maxQueued }))
 * ```
 */
export async function checkBus(createBus: BusFactory, parameters: CheckParameters = {}): Promise<void> {
  check('createBus', createBus, 'function')
  async function run(scenario: BusScenario, trial: Trial): Promise<void> {
    const { ringSize, maxQueued } = scenario
    trial.step(`create a bus with ringSize ${ringSize} and maxQueued ${maxQueued}`)
    const bus = await createBus({ ringSize, maxQueued })
    if (typeof bus?.subscribe !== 'function') throw wrongType('the result of createBus', 'a bus', bus)
    trial.defer(() => bus.close({ drain: false }))
    await new BusRun(bus, new BusModel(bus.epoch, ringSize, maxQueued), trial).run(scenario)
  }
  await assertProperty(
    {
      name: 'checkBus',
      scenarios: busScenarios(),
      examples: [...boundaryScenarios(), ...thresholdScenarios()],
      run,
    },
    parameters,
  )
}

class BusRun {
  readonly #bus: BusLike
  readonly #model: BusModel
  readonly #trial: Trial
  #frames: FrameIterator | undefined
  #cursor = 0

  constructor(bus: BusLike, model: BusModel, trial: Trial) {
    this.#bus = bus
    this.#model = model
    this.#trial = trial
  }

  async run({ steps, ending }: BusScenario): Promise<void> {
    expectMembers('a new bus', this.#bus, { lastEventId: 0, ended: false, closed: false })
    // Nothing that the other subscriber does may affect this one.
    const bystander = this.#subscribe({ maxQueued: AMPLE_QUEUE })
    for (const step of steps) await this.#take(step)
    await this.#finish(ending)
    await expectFrames(
      bystander,
      [...(ending === 'discard' ? [] : this.#model.events), undefined],
      'a second subscriber',
    )
  }

  async #take(step: BusStep): Promise<void> {
    if (step.kind === 'publish') {
      this.#trial.step(`publish ${countOf(step.count, 'event')}`)
      for (let left = step.count; left > 0; left--) await this.#publish()
    } else if (step.kind === 'read') {
      const frames = this.#model.queue.splice(0, step.count)
      if (frames.length > 0) this.#trial.step(`read ${countOf(frames.length, 'frame')}`)
      await this.#read(frames)
    } else {
      await this.#unsubscribe()
      if (step.kind !== 'connect') return
      if (step.racing) await this.#race()
      await this.#connect(step.from)
    }
  }

  async #publish(): Promise<void> {
    const id = this.#model.lastEventId + 1
    const expected: BusEvent = { id, v: 1, ...sampleEvent(id) }
    expectMembers('the result of publish', await this.#bus.publish(sampleEvent(id)), expected)
    this.#trial.noteProgress()
    this.#model.publish(expected)
    expectMembers('the bus', this.#bus, {
      lastEventId: id,
      earliestAvailableId: this.#model.earliestAvailableId,
    })
  }

  /** Reads the replay at once: an asynchronous bus is free to decide later where it ends. */
  async #connect(from: StartPoint): Promise<void> {
    const options = {
      cursor: { lastEventId: this.#cursor },
      live: {},
      earliest: { from: 'earliest' as const },
      other_epoch: { lastEventId: this.#cursor, epoch: 'other' },
      ahead: { lastEventId: this.#model.lastEventId + 1 },
    }[from]
    this.#trial.step(from === 'live' ? 'subscribe' : `subscribe with ${show(options)} and read the replay`)
    this.#frames = this.#subscribe(from === 'cursor' ? { ...options, epoch: this.#bus.epoch } : options)
    await this.#read(this.#model.subscribe(options))
    this.#cursor = this.#model.lastEventId
  }

  /** The model cannot say whether these events are replayed or live, so only the invariants apply. */
  async #race(): Promise<void> {
    this.#trial.step(`subscribe after event ${this.#cursor}, and publish 2 events during the replay`)
    const frames = this.#subscribe({ lastEventId: this.#cursor, maxQueued: AMPLE_QUEUE })
    const audit = new ReplayAudit([this.#model], this.#cursor, {})
    await this.#publish()
    for (let count = 0; count < AMPLE_QUEUE && audit.isBehind; count++) {
      const { done, value } = await frames.next()
      if (done) break
      audit.add([value])
      if (count === 0) await this.#publish()
    }
    audit.finish()
    await frames.return?.()
  }

  async #unsubscribe(): Promise<void> {
    if (!this.#frames) return
    this.#trial.step('unsubscribe')
    await this.#frames.return?.()
    await this.#read([undefined])
    this.#model.unsubscribe()
    this.#frames = undefined
  }

  async #finish(ending: BusScenario['ending']): Promise<void> {
    const bus = this.#bus
    this.#trial.step(
      `${{ end: 'end()', close: 'close()', discard: 'close({ drain: false })' }[ending]} and read the rest`,
    )
    if (ending === 'end') await bus.end()
    else await (ending === 'close' ? bus.close() : bus.close({ drain: false }))
    expectMembers('the bus', bus, { ended: true, closed: ending !== 'end' })
    const late = await bus.publish(sampleEvent(0))
    if (late !== undefined) throw new Violation('mismatch', `publish after the end returned ${show(late)}`)
    await this.#read([...(ending === 'discard' ? [] : this.#model.queue), undefined])
    const replay = ending === 'end' ? this.#model.subscribe({ lastEventId: 0 }) : []
    await expectFrames(
      this.#subscribe({ lastEventId: 0 }),
      [...replay, undefined],
      'a late subscriber with lastEventId 0',
    )
  }

  async #read(expected: readonly (ReceivedFrame | undefined)[]): Promise<void> {
    if (!this.#frames) return
    const isEvicted = expected.at(-1)?.type === 'client_evicted'
    await expectFrames(this.#frames, isEvicted ? [...expected, undefined] : expected, 'the subscriber')
    for (const frame of expected) this.#cursor = frame?.id ?? this.#cursor
  }

  #subscribe(options: SubscribeOptions): FrameIterator {
    const frames = this.#bus.subscribe(options)[Symbol.asyncIterator]()
    return {
      next: () => {
        this.#trial.noteProgress()
        return frames.next()
      },
      return: async () => frames.return?.() ?? { done: true, value: undefined },
    }
  }
}

/** `undefined` stands for the end of the subscription. */
async function expectFrames(
  frames: FrameIterator,
  expected: readonly (ReceivedFrame | undefined)[],
  reader: string,
): Promise<void> {
  for (const frame of expected) {
    const { done, value } = await frames.next()
    const actual = done ? undefined : value
    const data = frame?.id === undefined ? pick(actual?.data, frame?.data) : actual?.data
    if (actual?.id === frame?.id && actual?.type === frame?.type && isEqual(data, frame?.data ?? {})) continue
    throw new Violation(
      'mismatch',
      `${reader} should get ${describeFrame(frame)}, but got ${describeFrame(actual)}`,
    )
  }
}

function expectMembers(subject: string, actual: unknown, expected: object): void {
  const members = pick(actual, expected)
  if (!isEqual(members, expected))
    throw new Violation('mismatch', `${subject} should have ${show(expected)}, but has ${show(members)}`)
}

/** The members of `source` that `like` has. */
function pick(source: unknown, like: unknown): object {
  return Object.fromEntries(
    Object.keys(like ?? {}).map((key) => [key, (source as Record<string, unknown> | undefined)?.[key]]),
  )
}
