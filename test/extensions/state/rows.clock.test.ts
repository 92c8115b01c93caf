import { AsyncLocalStorage } from 'node:async_hooks'
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { createProjection, createStore, rowReducer } from '../../../src/extensions/state/index.ts'
import { type BusEvent, EventBus } from '../../../src/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { open } from '../../backends/log/scripted-log.ts'
import { eventText, fakeServer, snapshotText } from '../../support/client/server.ts'
import { pass } from '../../support/clock.ts'

type Rows = Record<string, unknown>
type Reduce = (rows: Rows, event: BusEvent) => Rows

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] })
})

afterEach(() => {
  vi.useRealTimers()
})

/** Sets the row that the event's type names, or deletes it. */
const byType: Reduce = (_, { type, data }) => ({ [type]: data ?? undefined })
const anyEvent = { type: 'a', data: 1 } as BusEvent

function project(reduce: Reduce, initial: Rows = {}) {
  const bus = new EventBus({ onDiagnostic() {} })
  onTestFinished(() => bus.close())
  const set = (type: string, data: unknown) => bus.publish({ type, data })
  return { projection: createProjection(bus, { initial, reduce }), set }
}

describe('in a projection', () => {
  test('rows are copied once after each read, and not for each event', () => {
    const given = new Set<object>()
    const { projection, set } = project(
      rowReducer((rows: Rows, event) => {
        given.add(rows)
        return byType(rows, event)
      }),
    )
    for (const key of 'abc') set(key, 1)
    const first = projection.value
    for (const key of 'cde') set(key, 2)
    set('a', null)
    expect(first).toEqual({ a: 1, b: 1, c: 1 })
    expect(projection.value).toEqual({ b: 1, c: 2, d: 2, e: 2 })
    expect(given.size).toBe(3)
  })

  test('pages that share a snapshot do not each cost a copy of the rows', async () => {
    const given = new Set<object>()
    const reduce = rowReducer((rows: Rows, event) => {
      given.add(rows)
      return byType(rows, event)
    })
    const bus = new EventBus()
    onTestFinished(() => bus.close())
    const snapshot = createProjection(bus, { initial: { large: 'x'.repeat(100_000) }, reduce })
    for (let page = 1; page <= 10; page++) {
      const response = await sseResponse(bus, new Request('http://test/'), { snapshot })
      for await (const chunk of response.body ?? []) if (Buffer.from(chunk).includes('event: snapshot')) break
      bus.publish({ type: 'pages', data: page })
    }
    expect([snapshot.value.pages, given.size]).toEqual([10, 2])
  })

  test('an event that changes no row keeps the value', () => {
    const { projection, set } = project(rowReducer(byType))
    set('a', 1)
    const { value } = projection
    set('a', 1)
    set('constructor', null)
    expect(projection.value).toBe(value)
  })

  test('`__proto__` is a key like any other', () => {
    const { projection, set } = project(rowReducer(byType))
    set('__proto__', 1)
    expect(Object.keys(projection.value)).toEqual(['__proto__'])
    set('a', 2)
    expect(JSON.stringify(projection.value)).toBe('{"__proto__":1,"a":2}')
  })

  test('a function that writes to a row fails, and changes no state that was read', async () => {
    const { projection, set } = project(
      rowReducer((rows: Rows, event) => ({ a: Object.assign(rows.a ?? {}, event.data) })),
    )
    set('a', { count: 1 })
    const { value } = projection
    set('a', { count: 2 })
    await expect(projection.ready).rejects.toThrow(TypeError)
    expect(value).toEqual({ a: { count: 1 } })
  })

  test('a row may contain the previous rows', () => {
    const { projection, set } = project(
      rowReducer((rows: Rows, event) => (event.type === 'backup' ? { backup: rows } : byType(rows, event))),
    )
    set('a', 1)
    set('backup', null)
    set('a', 2)
    expect(projection.value).toEqual({ a: 2, backup: { a: 1 } })
  })

  test('a loaded state stays as it was, also if it replaces rows that nobody has read', async () => {
    const { bus, server } = await open()
    const loaded = { a: 1 }
    const load = () => ({ data: loaded, lastEventId: 0, epoch: bus.epoch })
    const projection = createProjection(bus, { initial: {} as Rows, reduce: rowReducer(byType), load })
    await projection.ready
    await bus.publish({ type: 'b', data: 2 })
    server.replace('other')
    await bus.catchUp()
    await projection.ready
    await bus.publish({ type: 'c', data: 3 })
    expect([loaded, projection.value]).toEqual([{ a: 1 }, { a: 1, c: 3 }])
  })

  test('a wrapper that passes on the properties of the reducer is still called', () => {
    const apply = vi.fn(Reflect.apply)
    const { projection, set } = project(new Proxy<Reduce>(rowReducer(byType), { apply }))
    set('a', 1)
    expect([projection.value, apply.mock.calls.length]).toEqual([{ a: 1 }, 1])
  })

  test('the function runs in the async context that created the projection', () => {
    const user = new AsyncLocalStorage<string>()
    const reduce = rowReducer((_: Rows) => ({ user: user.getStore() }))
    const { projection, set } = user.run('creator', () => project(reduce))
    user.run('publisher', () => set('a', 1))
    expect(projection.value).toEqual({ user: 'creator' })
  })
})

describe('bad input', () => {
  test('rowReducer requires a function', () => {
    expect(() => rowReducer({} as never)).toThrow(expect.objectContaining({ code: 'invalid_argument' }))
  })

  test.each([
    ['undefined', undefined],
    ['null', null],
    ['String', 'row'],
    ['Array', [{ id: 'b' }]],
    ['Map', new Map([['b', 2]])],
    ['Promise', Promise.resolve({})],
  ])('a result of %s stops a projection at the previous state', async (kind, result) => {
    const { projection, set } = project(
      rowReducer((rows: Rows, event) => (event.type === 'bad' ? (result as never) : byType(rows, event))),
    )
    set('a', 1)
    set('bad', 2)
    const message = expect.stringContaining(`For "bad" it returned ${kind}`)
    await expect(projection.ready).rejects.toMatchObject({ code: 'no_state', message })
    expect(projection.value).toEqual({ a: 1 })
  })

  test.each([[null], [[]], [0]])(
    'a state of %j is refused, instead of turned into an object',
    async (initial) => {
      const { projection, set } = project(rowReducer(byType), initial as never)
      set('a', 1)
      await expect(projection.ready).rejects.toMatchObject({ code: 'invalid_argument' })
      expect(projection.value).toBe(initial)
    },
  )
})

describe('a direct call', () => {
  test('whose function returns the rows changes nothing, and does not walk through them', () => {
    const ownKeys = vi.fn(Reflect.ownKeys)
    const rows = new Proxy<Rows>({ a: 1 }, { ownKeys })
    expect(rowReducer((same: Rows) => same)(rows, anyEvent) === rows).toBe(true)
    expect(ownKeys).not.toHaveBeenCalled()
  })

  test('freezes nothing, since its rows may be reactive', () => {
    const rows = {}
    const row = { tags: ['new'] }
    const next = rowReducer((_: Record<string, typeof row>) => ({ a: row }))(rows, anyEvent)
    expect([rows, next, row, row.tags].some(Object.isFrozen)).toBe(false)
  })

  test('keeps the types of literals and tuples in a changed row', () => {
    type Orders = Record<string, { status: 'open' | 'paid'; at: [number, number]; tags: string[] }>
    const pay = rowReducer((_: Orders) => ({ a: { status: 'paid', at: [1, 2], tags: [] } }))
    // @ts-expect-error
    rowReducer((_: Orders) => ({ a: { status: 'payed', at: [1, 2], tags: [] } }))
    expect(pay({}, anyEvent).a?.status).toBe('paid')
  })
})

describe('the listeners of a store', () => {
  const setLast: Reduce = (_, { id, type }) => (type === 'tick' ? { last: id } : {})

  /** A live store that has been quiet for a while. `send` passes 10 ms after each event. */
  async function openRows(count: number, reduce: Reduce = rowReducer(setLast)) {
    const server = fakeServer()
    const store = createStore('http://test/', { fetch: server.fetch, initial: {}, reduce })
    onTestFinished(store.close)
    const rows = Object.fromEntries(Array.from({ length: count - 1 }, (_, n) => [`row ${n}`, 0]))
    const exchange = (await server.latest()).answer(snapshotText('e1:0', { ...rows, last: 0 }))
    await pass(200)
    const seen: unknown[] = []
    store.subscribe(() => seen.push(store.getSnapshot().last))
    const send = async (ids: number[], ms = 10) => {
      for (const id of ids) {
        exchange.send(eventText(id))
        await pass(ms)
      }
    }
    return { store, exchange, seen, send }
  }

  test('hear of a lone change at once, and of the next ones after 1 ms for each 100 rows', async () => {
    const { seen, send } = await openRows(10_000)
    await send([1, 2, 3])
    await pass(69)
    expect(seen).toEqual([1])
    await pass(1)
    expect(seen).toEqual([1, 3])
    await send([4])
    await pass(1000)
    expect(seen).toEqual([1, 3, 4])
  })

  test.each([
    ['up to 1,000 rows', 1000, undefined],
    ['another reducer', 10_000, (rows: Rows, event: BusEvent) => ({ ...rows, ...setLast(rows, event) })],
  ])('never wait with %s', async (_, count, reduce) => {
    const { seen, send } = await openRows(count, reduce)
    await send([1, 2, 3], 1)
    expect(seen).toEqual([1, 2, 3])
  })

  test('hear of a new status at once, and are not called again for the change that waited', async () => {
    const { store, exchange, seen, send } = await openRows(10_000)
    await send([1, 2])
    exchange.end()
    await pass(0)
    expect([store.status, seen]).toEqual(['reconnecting', [1, 2]])
    await pass(200)
    expect(seen).toEqual([1, 2])
  })

  test('are called whenever the snapshot changes, which it does not while they wait', async () => {
    const { store, seen, send } = await openRows(10_000)
    await send([1])
    const shown = store.getSnapshot()
    await send([2, 3])
    expect(store.getSnapshot()).toBe(shown)
    await pass(100)
    expect([seen, store.getSnapshot().last]).toEqual([[1, 3], 3])
  })

  test('that wait do not keep the last change from a store that is closed', async () => {
    const { store, send } = await openRows(10_000)
    await send([1, 2])
    store.close()
    expect(store.getSnapshot().last).toBe(2)
  })

  test('are not called for an event that changes no row', async () => {
    const { exchange, seen } = await openRows(10)
    exchange.send(eventText(1, 'e1', 'other'))
    await pass(1000)
    expect(seen).toEqual([])
  })
})
