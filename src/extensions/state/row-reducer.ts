/* Rows by key. In a projection or a store, they change in place until somebody reads them, and are copied at the next change. */

import type { BusEvent } from '../../core/api/event.ts'
import { check } from '../../util/check.ts'
import { createError, invalidArgument } from '../../util/errors.ts'
import { freezeState } from './freeze.ts'
import { OWN_STATE, type OwnState, type ReducedState } from './reduced-state.ts'

type Rows = Record<string, unknown>
type Changes = (rows: Rows, event: BusEvent) => unknown
type ChangedRow = [key: string, row: unknown]

/** Any value. TypeScript reads the changes before it knows `Row`, and without these members would widen `status: 'paid'` to a string. */
type AnyRow =
  | NonNullable<unknown>
  | null
  | undefined
  | ''
  | 0
  | false
  | [AnyRow?, ...AnyRow[]]
  | { [key: string]: AnyRow }

/** Each read costs a copy of the rows. A millisecond's pause for each 100 keeps that to a small part of the time. */
const ROWS_PER_PAUSE_MS = 100
const MAX_UNPAUSED_ROWS = 1000

/**
 * Makes a `reduce` for a state that holds rows by key. `changes` returns only the rows that change, as `{ [key]: row }`,
 * with `undefined` to delete one, or `{}` for no change. It must not mutate or keep `rows`.
 *
 * A projection or store then copies the state only at the first change after it was read, instead of for each event.
 * They freeze new rows deeply. When you call the result yourself, it copies each time and freezes nothing, like any reducer.
 *
 * The reducer throws a `TypeError` if `changes` returns no such object (`code: 'no_state'`), or the state is none (`code: 'invalid_argument'`).
 *
 * @example
 * ```ts
 * import type { BusEvent } from 'resumable-bus'
 * import { rowReducer } from 'resumable-bus/state'
 *
 * type Order = { id: string; status: string }
 * const orders = {
 *   initial: {} as Record<string, Order>,
 *   reduce: rowReducer((_rows: Record<string, Order>, { data }: BusEvent<'order', Order>) => ({ [data.id]: data })),
 * }
 * ```
 */
export function rowReducer<Row extends AnyRow, Event = BusEvent>(
  changes: (rows: Readonly<Record<string, Row>>, event: Event) => Record<string, NoInfer<Row> | undefined>,
): (rows: Record<string, Row>, event: Event) => Record<string, Row> {
  const changesOf = check('changes', changes, 'function') as Changes
  // The rows may be proxies of Vue or Svelte, which must not be frozen.
  const reduce = (rows: Record<string, Row>, event: Event): Record<string, Row> => {
    const changed = changedRows(changesOf, rows, event as BusEvent)
    if (changed.length === 0) return rows
    const next = { ...rows }
    for (const [key, row] of changed) put(next, key, row)
    return next as typeof rows
  }
  const own: OwnState<Rows> = { reduce, create: (initial) => new RowState(changesOf, initial) }
  return Object.defineProperty(reduce, OWN_STATE, { value: own })
}

class RowState implements ReducedState<Rows> {
  readonly #changes: Changes
  #rows: Rows
  /** The rows are a copy that nobody has read. */
  #isUnread = false
  /** Unknown until the first change, and then kept up to date: listing integer keys takes ten times as long as a copy. */
  #size: number | undefined

  constructor(changes: Changes, initial: Rows) {
    this.#changes = changes
    this.#rows = initial
  }

  get pauseMs(): number {
    const size = this.#size ?? 0
    return size > MAX_UNPAUSED_ROWS ? size / ROWS_PER_PAUSE_MS : 0
  }

  get value(): Rows {
    // Each row was frozen as it came. A frozen top level spares a store the walk through all of them.
    if (this.#isUnread) Object.freeze(this.#rows)
    this.#isUnread = false
    return this.#rows
  }

  set value(rows: Rows) {
    this.#rows = rows
    this.#isUnread = false
    this.#size = undefined
  }

  apply(event: BusEvent): boolean {
    const changed = changedRows(this.#changes, this.#rows, event)
    if (changed.length === 0) return false
    for (const [, row] of changed) freezeState(row)
    // A new row that contains the rows, as for an undo, has just frozen them.
    if (!this.#isUnread || !Object.isExtensible(this.#rows)) {
      this.#rows = { ...this.#rows }
      this.#isUnread = true
    }
    this.#size ??= Object.keys(this.#rows).length
    for (const [key, row] of changed) {
      this.#size += Number(row !== undefined) - Number(Object.hasOwn(this.#rows, key))
      put(this.#rows, key, row)
    }
    return true
  }
}

/** Leaves out what changes nothing. Writes nothing, so that a throw leaves no event half applied. */
function changedRows(changesOf: Changes, rows: Rows, event: BusEvent): ChangedRow[] {
  if (kindOf(rows) !== 'Object') {
    throw invalidArgument(`the state of a rowReducer must be an object, such as {}, not ${kindOf(rows)}`)
  }
  const changes = changesOf(rows, event)
  if (changes === rows) return []
  if (kindOf(changes) !== 'Object') {
    const message = `the function of a rowReducer must return the changed rows by key, or {}. For "${event.type}" it returned ${kindOf(changes)}`
    throw createError('no_state', message, { type: TypeError })
  }
  return Object.entries(changes as Rows).filter(
    ([key, row]) => !Object.is(row, Object.hasOwn(rows, key) ? rows[key] : undefined),
  )
}

/** Such as `Object`, `Array`, `Map`, `Promise` or `undefined`, also for a value of another realm. */
function kindOf(value: unknown): string {
  return value === undefined || value === null
    ? `${value}`
    : Object.prototype.toString.call(value).slice(8, -1)
}

function put(rows: Rows, key: string, row: unknown): void {
  if (row === undefined) delete rows[key]
  // Keys may be user input, such as `__proto__`.
  else if (key in Object.prototype)
    Object.defineProperty(rows, key, { value: row, writable: true, enumerable: true, configurable: true })
  else rows[key] = row
}
