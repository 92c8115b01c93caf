/* `rowReducer` against a reducer that spreads its state, whoever reads the rows and whenever. */

import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import {
  createProjection,
  createStore,
  rowReducer,
  type Snapshot,
} from '../../../src/extensions/state/index.ts'
import { type BusEvent, EventBus } from '../../../src/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { fakeServer, snapshotText } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] })
})

afterEach(() => {
  vi.useRealTimers()
})

type Row = { counts: number[] } | null
type Rows = Record<string, Row>
type Edit = readonly [what: 'set' | 'append' | 'null' | 'keep' | 'delete', key: string, count: number]
type Edited = BusEvent<string, readonly Edit[]>

function changes(rows: Rows, { data }: Edited): Record<string, Row | undefined> {
  const rowAfter = ([what, key, count]: Edit) => {
    const row = Object.hasOwn(rows, key) ? rows[key] : undefined
    const counts = row?.counts ?? []
    const results = { set: { counts: [count] }, append: { counts: [...counts, count] }, null: null }
    return { ...results, keep: row, delete: undefined }[what]
  }
  return Object.fromEntries(data.map((edit) => [edit[1], rowAfter(edit)]))
}

function spread(rows: Rows, event: Edited): Rows {
  const next = Object.entries({ ...rows, ...changes(rows, event) })
  return Object.fromEntries(next.filter(([, row]) => row !== undefined)) as Rows
}

const reduce = rowReducer(changes)

const edits = fc.array(
  fc.tuple(
    fc.constantFrom<Edit[0]>('set', 'append', 'append', 'null', 'keep', 'delete'),
    fc.constantFrom('a', 'b', 'c', '', '7', '2', '__proto__', 'constructor', 'hasOwnProperty'),
    fc.nat(9),
  ),
  { maxLength: 3 },
)

/** Each step is the edits of an event, or one of the actions. */
const plans = <Action extends string>(...actions: Action[]) =>
  fc.array(fc.oneof({ arbitrary: edits, weight: 2 }, { arbitrary: fc.constantFrom(...actions), weight: 1 }), {
    maxLength: 40,
    size: 'max',
  })

/** The spread's state after each event, and every state that was handed out. */
class Model {
  readonly #states: Rows[] = [{}]
  readonly #held: [rows: Rows, id: number][] = []

  get id(): number {
    return this.#states.length - 1
  }

  get json(): string {
    return JSON.stringify(this.#states.at(-1))
  }

  apply(data: readonly Edit[]): Edited {
    const event = { id: this.id + 1, v: 1, type: 'edited', data } as Edited
    this.#states.push(spread(this.#states.at(-1) as Rows, event))
    return event
  }

  hold(rows: Rows, id = this.id): Rows {
    this.#held.push([rows, id])
    return rows
  }

  /** At the end, so that a later change to a held state shows. Entries also compare the order of the keys. */
  verify(): void {
    expect(this.#held.map(([rows]) => Object.entries(rows))).toEqual(
      this.#held.map(([, id]) => Object.entries(this.#states[id] as Rows)),
    )
    expect(this.#held.filter(([rows]) => Object.getPrototypeOf(rows) !== Object.prototype)).toEqual([])
  }
}

async function firstSnapshot(response: Response): Promise<[rows: Rows, id: number]> {
  let text = ''
  for await (const chunk of response.body ?? []) {
    text += new TextDecoder().decode(chunk)
    const [, id, json] = /^id: .*:(\d+)\nevent: snapshot\ndata: (.*)\n/m.exec(text) ?? []
    if (json) return [JSON.parse(json).data, Number(id)]
  }
  throw new Error(`no snapshot in ${text}`)
}

test(
  'a projection has the states of a spread, and changes none that it has shown, sent, saved or loaded',
  () =>
    fc.assert(
      fc.asyncProperty(plans('read', 'snapshot', 'save', 'reopen'), async (plan) => {
        const model = new Model()
        const bus = new EventBus<{ edited: readonly Edit[] }>()
        let saved: Snapshot<Rows> | undefined
        const open = async () => {
          const opened = createProjection(bus, {
            initial: model.hold({}, 0),
            reduce,
            load: () =>
              saved && { ...saved, data: model.hold(structuredClone(saved.data), saved.lastEventId) },
            save(snapshot) {
              saved = snapshot
              model.hold(snapshot.data, snapshot.lastEventId)
            },
          })
          await opened.ready
          return opened
        }
        let projection = await open()
        for (const step of plan) {
          if (step === 'read') model.hold(projection.value)
          else if (step === 'snapshot') {
            const response = sseResponse(bus, new Request('http://test/'), { snapshot: projection })
            model.hold(...(await firstSnapshot(response)))
          } else if (step === 'save') {
            await pass(1000)
            expect(saved?.lastEventId ?? 0).toBe(model.id)
          } else if (step === 'reopen') {
            projection.close()
            projection = await open()
          } else bus.publish({ type: 'edited', data: model.apply(step).data })
        }
        model.hold(projection.value)
        bus.close()
        model.verify()
      }),
      runs(60),
    ),
  PROPERTY_TIMEOUT,
)

test(
  'a store has the states of a spread, deeply frozen, and changes none that it has shown',
  () =>
    fc.assert(
      fc.asyncProperty(plans('read', 'snapshot', 'deliver', 'listen'), async (plan) => {
        const model = new Model()
        const server = fakeServer()
        const store = createStore('http://test/', { fetch: server.fetch, initial: {}, reduce })
        const exchange = (await server.latest()).answer(snapshotText('e1:0', {}))
        let unsent = ''
        const deliver = async () => {
          exchange.send(`${unsent}:\n\n`)
          unsent = ''
          await server.latest()
        }
        const read = () => {
          const rows = model.hold(store.getSnapshot())
          const parts = [rows, ...Object.values(rows).flatMap((row) => [row, row?.counts])]
          expect(parts.every(Object.isFrozen)).toBe(true)
        }
        await deliver()
        let leave: (() => void) | undefined
        for (const step of [...plan, 'read' as const]) {
          if (step === 'read') await deliver().then(read)
          else if (step === 'deliver') await deliver()
          else if (step === 'snapshot') {
            // The event that the snapshot stands for never arrives.
            model.apply([['append', 'a', 0]])
            unsent += snapshotText(`e1:${model.id}`, JSON.parse(model.json))
          } else if (step === 'listen') {
            leave?.()
            leave = leave ? undefined : store.subscribe(() => model.hold(store.getSnapshot()))
          } else {
            const event = model.apply(step)
            unsent += `id: e1:${event.id}\nevent: edited\ndata: ${JSON.stringify(event)}\n\n`
          }
        }
        expect(store.error).toBeUndefined()
        store.close()
        model.verify()
      }),
      runs(60),
    ),
  PROPERTY_TIMEOUT,
)

test('a direct call returns the state of a spread, and leaves its argument alone', async () => {
  await fc.assert(
    fc.property(fc.array(edits), (plan) => {
      const model = new Model()
      let rows = model.hold({})
      for (const step of plan) rows = model.hold(reduce(rows, model.apply(step)))
      model.verify()
    }),
    runs(100),
  )
})
