/** A bus on a log whose requests a test can count, fail and delay, and whose only notifications are those that the test sends. */

import { beforeEach, type Mock, onTestFinished, vi } from 'vitest'
import {
  createLogBus,
  type LogBusOptions,
  type LogDiagnostic,
  type LogEntry,
  type LogErrorKind,
  type LogFollower,
  type SharedLog,
} from '../../../src/backends/log/index.ts'
import { DONE, EPOCH, type Notation, notationOf } from '../../support/bus/frames.ts'
import { type LogFaults, MemoryServer } from '../../support/log/memory-log.ts'

export const TICK = { type: 'tick' }
export const TICK_JSON = '{"v":1,"type":"tick","data":null}'

/** The clock starts at 0 in each test. Turns of the event loop stay real. */
export function useFakeClock(): void {
  beforeEach(({ onTestFinished }) => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
    onTestFinished(() => void vi.useRealTimers())
  })
}

export const turn = () => new Promise((resolve) => setImmediate(resolve))

/** Lets everything happen that needs no timer. */
export async function settle(): Promise<void> {
  for (let n = 0; n < 6; n++) await turn()
}

/** An error that the driver classifies as `kind`. */
export const failure = (kind: LogErrorKind) => Object.assign(new Error(`a failure (${kind})`), { kind })

/** Replies within the turn, and notifies nobody. Its log exists, with the epoch `EPOCH`. */
export class QuietServer extends MemoryServer {
  constructor(count = 0, faults: LogFaults = {}) {
    super({ hint: () => 'nothing', delay: () => Promise.resolve(), ...faults })
    this.replace(EPOCH, count)
  }

  get data() {
    return this.stored as NonNullable<MemoryServer['stored']>
  }

  /** Replaces the log with another one of `count` events. */
  replace(epoch: string, count = 0): void {
    const states = new Map()
    this.stored = { epoch, inheritedId: 0, lastId: 0, lastRepeatId: 0, ended: false, entries: [], states }
    this.write(count)
  }

  /** Stores entries as another process would. */
  write(count = 1, fields: Partial<LogEntry> = {}): LogEntry[] {
    const { data } = this
    const entries = Array.from({ length: count }, () => {
      const id = ++data.lastId
      return { id, epoch: data.epoch, json: TICK_JSON, dedupKey: `other.${id}.1`, ...fields }
    })
    data.entries.push(...entries)
    return entries
  }

  trimTo(firstId: number): void {
    this.data.entries = this.data.entries.filter(({ id }) => id >= firstId)
  }

  /** Loses the entries after `lastId`, as a restored backup does. */
  rollBackTo(lastId: number): void {
    this.data.entries = this.data.entries.filter(({ id }) => id <= lastId)
    this.data.lastId = lastId
  }
}

/** A driver whose methods are mocks. `real` has the same methods without them. */
export function driverOf(server: MemoryServer) {
  const real = server.log() as Required<SharedLog>
  const log = {
    sync: vi.fn(real.sync),
    append: vi.fn(real.append),
    read: vi.fn(real.read),
    end: vi.fn(real.end),
    watch: vi.fn(real.watch),
    broadcast: vi.fn(real.broadcast),
    loadState: vi.fn(real.loadState),
    saveState: vi.fn(real.saveState),
    close: vi.fn(real.close),
    setIdle: vi.fn<(isIdle: boolean) => void>(),
    classify: (error: unknown) => (error as { kind?: LogErrorKind }).kind ?? 'unknown',
  }
  return { log, real }
}

/** Opens a bus without safety checks. The requests of opening are not in the mocks. */
export async function open(options: LogBusOptions = {}, server = new QuietServer(), overrides: object = {}) {
  const { log, real } = driverOf(server)
  const reports: LogDiagnostic[] = []
  const bus = await createLogBus(
    { ...log, ...overrides },
    { checkIntervalMs: Infinity, onDiagnostic: (report) => reports.push(report), ...options },
  )
  onTestFinished(() => {
    // Not awaited: a test may leave requests without a reply.
    void bus.close({ drain: false })
    return settle()
  })
  log.sync.mockClear()
  log.read.mockClear()
  return { bus, server, log, real, reports, follower: log.watch.mock.lastCall?.[0] as LogFollower }
}

// biome-ignore lint/suspicious/noExplicitAny: any method of a driver
type Request = Mock<(...args: any[]) => Promise<any>>

/** Applies the next request at once. Its reply waits for the returned function, which can replace it with an error. */
export function holdReply(request: Request): (error?: Error) => Promise<void> {
  const send = request.getMockImplementation() as Request
  let release: (error?: Error) => void
  const released = new Promise<Error | undefined>((resolve) => (release = resolve))
  request.mockImplementationOnce(async (...args) => {
    const reply = await send(...args)
    const error = await released
    if (error) throw error
    return reply
  })
  return (error) => {
    release(error)
    return settle()
  }
}

export const never = () => new Promise<never>(() => {})

/** Fails every request from now on, and returns the times of the attempts. */
export function failAll(request: Request, error: unknown): number[] {
  const start = performance.now()
  const times: number[] = []
  request.mockImplementation(async () => {
    times.push(performance.now() - start)
    throw error
  })
  return times
}

/** Empty while the promise is pending. */
export function outcomeOf<T>(promise: Promise<T>): { value?: T; error?: unknown } {
  const outcome = {}
  promise.then(
    (value) => Object.assign(outcome, { value }),
    (error) => Object.assign(outcome, { error }),
  )
  return outcome
}

/** Reads in the background, and returns the growing list of frames in short notation. */
export function follow(subscription: AsyncIterable<Parameters<typeof notationOf>[0]>): Notation[] {
  const frames: Notation[] = []
  const read = async () => {
    for await (const frame of subscription) frames.push(notationOf(frame))
    frames.push(DONE)
  }
  read().catch((error) => frames.push({ type: 'thrown', error }))
  return frames
}

/** The frames that can be read without a timer or a notification. */
export async function readAll(subscription: Parameters<typeof follow>[0]): Promise<Notation[]> {
  const frames = follow(subscription)
  await settle()
  return frames
}
