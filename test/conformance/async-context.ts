import { AsyncLocalStorage } from 'node:async_hooks'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { AwaitService, handleEvents, startRouter } from '../../src/extensions/router/index.ts'
import { createProjection } from '../../src/extensions/state/index.ts'
import { ResumableSession } from '../../src/server/session/index.ts'
import { channelsResponse, sseResponse } from '../../src/server/web/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { until } from '../support/until.ts'
import type { ConformingBus, World } from './world.ts'

const USERS = ['ada', 'bob', 'cy']

interface Visit {
  readonly bus: ConformingBus
  readonly replies: AwaitService
  /** Where the visit resumes: at the start, which is often gone from the ring, at the head, or in an unknown epoch. */
  readonly cursor: { lastEventId: number; epoch: string }
  readonly signal: AbortSignal
  /** Wraps a callback, to record whose context it runs in. */
  own<Args extends unknown[], Result>(
    name: string,
    callback?: (...args: Args) => Result,
  ): (...args: Args) => Result
}

const drain = async (frames: AsyncIterable<unknown>) => {
  for await (const _ of frames);
}
const read = (response: Response) => void drain(response.body as never).catch(() => {})
const streamOptions = ({ own }: Visit) => ({
  filter: own('stream filter', () => true),
  onOpen: own('onOpen'),
  onClose: own('onClose'),
})
const snapshotOptions = ({ own, bus }: Visit) => ({
  snapshot: own('snapshot', async () => ({ data: 0, lastEventId: bus.lastEventId, epoch: bus.epoch })),
  view: 'own',
})
const requestOf = ({ cursor, signal }: Visit, query = '') =>
  new Request(`http://localhost/${query}`, {
    headers: { 'last-event-id': `${cursor.epoch}:${cursor.lastEventId}` },
    signal,
  })

const readers: Record<string, (visit: Visit) => unknown> = {
  subscribe: ({ bus, cursor, signal, own }) =>
    void drain(
      bus.subscribe({
        ...cursor,
        signal,
        onEvicted: 'resume',
        filter: own('filter', () => true),
        onEphemeral: own('onEphemeral'),
      }),
    ),
  handler: ({ bus, cursor, signal, own }) =>
    handleEvents(
      bus,
      { ...cursor, signal, onError: own('onError'), onGap: own('onGap') },
      own('handler', ({ id }) => (id % 2 ? Promise.reject(new Error('odd')) : undefined)),
    ),
  router: ({ bus, signal, own }) =>
    startRouter(bus, { signal, handlers: [{ pattern: '**', handle: own('route') }] }),
  wait: ({ replies, signal, own }) =>
    replies.prepare({ type: '**', signal, where: own('where', () => false) }),
  projection({ bus, signal, own }) {
    const projection = createProjection(bus, {
      initial: 0,
      reduce: own('reduce', (count: number) => count + 1),
      load: own('load', () => ({ data: 0, lastEventId: bus.lastEventId })),
      save: own('save'),
    })
    signal.addEventListener('abort', () => projection.close())
  },
  session({ bus, cursor, signal, own }) {
    const hooks = {
      translate: own('translate'),
      onReplace: own('onReplace'),
      onClose: own('session onClose'),
    }
    const session = new ResumableSession({ id: 'id', bus, ...hooks })
    const transport = () => ({ send() {}, close() {}, isClosed: false, closed: new Promise<void>(() => {}) })
    session.attach(transport(), cursor)
    signal.addEventListener('abort', () => {
      session.attach(transport())
      session.close()
    })
  },
  stream: (visit) =>
    read(
      sseResponse(visit.bus, requestOf(visit), {
        ...streamOptions(visit),
        format: visit.own('format', (frame) => `data: ${frame.id}\n\n`),
      }),
    ),
  snapshot: (visit) => read(sseResponse(visit.bus, requestOf(visit), snapshotOptions(visit))),
  async channels(visit) {
    const { bus, own, cursor } = visit
    const channels = JSON.stringify([['events', `${cursor.epoch}:${cursor.lastEventId}`], ['state']])
    const resolve = own('resolver', (name: string) => ({
      bus,
      ...(name === 'state' ? snapshotOptions(visit) : streamOptions(visit)),
    }))
    read(await channelsResponse(resolve, requestOf(visit, `?channels=${encodeURIComponent(channels)}`)))
  },
}

const steps = fc.array(
  fc.record({
    user: fc.constantFrom(...USERS),
    action: fc.oneof(
      fc.constantFrom(...Object.keys(readers)),
      fc.constantFrom('publish', 'publish', 'ephemeral', 'invalid', 'leave'),
    ),
    count: fc.integer({ min: 1, max: 12 }),
    isAwaited: fc.boolean(),
  }),
  { minLength: 10, maxLength: 40, size: 'max' },
)

export function asyncContext({ open }: World): void {
  test('no callback sees another user', { timeout: 4 * PROPERTY_TIMEOUT }, async () => {
    const context = new AsyncLocalStorage<string>()
    const called = new Set<string>()
    await fc
      .assert(
        fc.asyncProperty(steps, async (plan) => {
          const leaks = new Set<string>()
          const own: Visit['own'] = (name, callback) => {
            const owner = context.getStore()
            return (...args) => {
              called.add(name)
              if (context.getStore() !== owner) leaks.add(`${name} of ${owner} saw ${context.getStore()}`)
              return callback?.(...args) as never
            }
          }
          const opened = await context.run('operator', () =>
            open({ ringSize: 6, maxQueued: 4, onDiagnostic: own('onDiagnostic') }),
          )
          const buses = [opened.bus, (await context.run('operator', () => opened.another?.())) ?? opened.bus]
          const services = buses.map((bus) => new AwaitService(bus))
          const visits: AbortController[] = []
          const pending: unknown[] = []
          const act = ({ action, count }: (typeof plan)[number]) => {
            const bus = buses[count % 2] as ConformingBus
            if (action === 'publish')
              return Promise.all(Array.from({ length: count }, () => bus.publish({ type: 'n' })))
            if (action === 'ephemeral') return bus.publishEphemeral({ type: 'typing' })
            if (action === 'invalid') return bus.publish({ type: '' })
            if (action === 'leave') return visits.shift()?.abort()
            const visit = new AbortController()
            visits.push(visit)
            const cursor = {
              lastEventId: count % 3 === 0 ? bus.lastEventId : 0,
              epoch: count % 3 === 1 ? 'unknown' : bus.epoch,
            }
            const replies = services[count % 2] as AwaitService
            return readers[action]?.({ bus, replies, cursor, signal: visit.signal, own })
          }
          for (const step of plan) {
            const acting = context.run(step.user, () => act(step))
            pending.push(step.isAwaited ? await acting : acting)
          }
          await Promise.all(pending)
          const last = await context.run('dee', () => opened.bus.publish({ type: 'n' }))
          await until(() => buses.every(({ lastEventId }) => lastEventId === last?.id))
          context.run('dee', () => {
            for (const visit of visits) visit.abort()
          })
          await opened.close()
          expect([...leaks]).toEqual([])
        }),
        runs(15),
      )
      .finally(() => context.disable())
    expect([...called]).toEqual(
      expect.arrayContaining([
        ...['filter', 'onEphemeral', 'onDiagnostic', 'handler', 'onError', 'onGap', 'route', 'where'],
        ...['reduce', 'load', 'save', 'translate', 'onReplace', 'session onClose'],
        ...['stream filter', 'format', 'snapshot', 'resolver', 'onOpen', 'onClose'],
      ]),
    )
  })
}
