import { createParser } from 'eventsource-parser'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { EventBus } from '../../../src/index.ts'
import { type SseStreamOptions, sseResponse } from '../../../src/server/web/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'

/** `lost` is an event that JSON cannot carry, `hidden` one that the client must not see. */
type Step = { do: 'publish'; events: ('plain' | 'lost' | 'hidden')[] } | { do: 'restart' }

interface Plan {
  ringSize: number
  maxQueued: number
  steps: Step[]
  /** After how many blocks the client loses its connection, one after the other. */
  cuts: number[]
  /** How many events older than the bus the snapshots are, one after the other. */
  lags: number[]
  source: 'projection' | 'function'
}

/** One run of the server. Its state is the list of the events that the client may see. */
class Server {
  /** Every state that it had, by the id of the last event. */
  readonly states: string[][] = [[]]
  readonly bus: EventBus
  readonly options: SseStreamOptions
  readonly #name: string

  constructor(name: string, plan: Plan, wait: () => Promise<void>) {
    const { ringSize, maxQueued, source } = plan
    this.#name = name
    this.bus = new EventBus({ ringSize, maxQueued })
    const common = { heartbeatMs: 0, closeTimeoutMs: 0 }
    if (source === 'projection') {
      const reduce = (state: string[], event: { key?: unknown }) => [...state, event.key as string]
      this.options = { ...common, snapshot: createProjection(this.bus, { initial: [], reduce }) }
    } else {
      const snapshot = async () => {
        const lastEventId = Math.max(0, this.bus.lastEventId - (plan.lags.shift() ?? 0))
        await wait()
        return { data: this.states[lastEventId], lastEventId }
      }
      this.options = { ...common, snapshot, filter: (event) => event.hidden !== true }
    }
  }

  get state(): string[] {
    return this.states.at(-1) as string[]
  }

  publish(kind: 'plain' | 'lost' | 'hidden', source: Plan['source']): void {
    const key = `${this.#name}${this.states.length}`
    const hidden = kind === 'hidden' && source === 'function'
    this.states.push(hidden ? this.state : [...this.state, key])
    this.bus.publish({ type: 'note', data: kind === 'lost' ? 1n : null, key, hidden })
  }
}

/** A page with two listeners: `snapshot` replaces its state, and `note` changes it. */
class Page {
  state: string[] = []
  cursor = ''

  /** Reads a stream until that many blocks have come. */
  async read(
    response: Response,
    blocks: number,
    wait: () => Promise<void>,
    onState: () => void,
  ): Promise<void> {
    const reader = (response.body as ReadableStream<Uint8Array>).getReader()
    const decoder = new TextDecoder()
    let left = blocks
    const parser = createParser({
      onEvent: ({ id, event, data }) => {
        if (left-- <= 0) return
        this.cursor = id ?? this.cursor
        if (event === 'snapshot') this.state = JSON.parse(data).data
        else if (event === 'note') this.state = [...this.state, JSON.parse(data).key]
        onState()
      },
    })
    try {
      while (left > 0) {
        await wait()
        const { done, value } = await reader.read()
        if (done) return
        parser.feed(decoder.decode(value, { stream: true }))
      }
    } catch {
      // The server was restarted.
    } finally {
      await reader.cancel().catch(() => {})
    }
  }
}

const steps: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 5,
    arbitrary: fc.record({
      do: fc.constant('publish' as const),
      events: fc.array(
        fc.constantFrom('plain' as const, 'plain' as const, 'lost' as const, 'hidden' as const),
        {
          minLength: 1,
          maxLength: 8,
        },
      ),
    }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('restart' as const) }) },
)

const plans: fc.Arbitrary<Plan> = fc.record({
  ringSize: fc.integer({ min: 0, max: 6 }),
  maxQueued: fc.integer({ min: 1, max: 4 }),
  steps: fc.array(steps, { maxLength: 12 }),
  cuts: fc.array(fc.nat(8), { maxLength: 8 }),
  lags: fc.array(fc.nat(8), { maxLength: 8 }),
  source: fc.constantFrom('projection' as const, 'function' as const),
})

it(
  'a page ends with the state of the server, and never shows one that the server did not have',
  async () => {
    await fc.assert(
      fc.asyncProperty(plans, fc.scheduler(), async (given, scheduler) => {
        const plan = { ...given, cuts: [...given.cuts], lags: [...given.lags] }
        const wait = () => scheduler.schedule(Promise.resolve())
        const page = new Page()
        let server = new Server('a', plan, wait)
        let isPublished = false
        let finish = () => {}
        const finished = new Promise<void>((resolve) => {
          finish = resolve
        })
        let wrong: string | undefined
        const look = () => {
          const shown = page.state.join()
          const known = [...past, server].some(({ states }) => states.some((state) => state.join() === shown))
          if (!known) wrong ??= shown
          if (wrong !== undefined || (isPublished && shown === server.state.join())) finish()
        }
        const past: Server[] = []

        const publishing = async () => {
          for (const step of plan.steps) {
            await wait()
            if (step.do === 'publish') for (const kind of step.events) server.publish(kind, plan.source)
            else {
              past.push(server)
              server = new Server(String.fromCharCode(97 + past.length), plan, wait)
              past.at(-1)?.bus.close({ drain: false })
            }
          }
          isPublished = true
          look()
        }
        let isOver = false
        const reading = async () => {
          while (!isOver) {
            await wait()
            const headers: Record<string, string> = page.cursor ? { 'last-event-id': page.cursor } : {}
            const response = sseResponse(server.bus, new Request('http://a/', { headers }), server.options)
            await page.read(response, plan.cuts.shift() ?? Infinity, wait, look)
          }
        }
        void publishing()
        const done = reading()
        await scheduler.waitFor(finished)
        isOver = true
        server.bus.close({ drain: false })
        await scheduler.waitFor(done)
        expect(wrong).toBeUndefined()
      }),
      runs(100),
    )
  },
  PROPERTY_TIMEOUT,
)
