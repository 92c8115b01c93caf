/* Stores the states of projections on buses whose events outlive the process. */

import type { EventBus } from '../core/bus.ts'
import { reportOnce } from '../core/bus-hooks.ts'
import type { BusLike } from '../core/bus-like.ts'
import type { PlacedSnapshot } from '../snapshot/snapshot.ts'
import type { RemoteStateKeeper, StateKeeper } from '../snapshot/state-keeper.ts'
import { invalidArgument } from '../util/errors.ts'
import { findJsonLoss } from '../util/json-loss.ts'
import type { ProjectionOptions } from './projection-options.ts'

/** `load` and `save` for a bus on Redis, where a failover may take back events that are in the state already. */
export function storedOn<State>(
  bus: BusLike & Partial<RemoteStateKeeper>,
  options: ProjectionOptions<State>,
): ProjectionOptions<State> {
  const { storeAs, load, save } = options
  if (storeAs !== undefined && bus.loadState) {
    return {
      ...options,
      async load() {
        const stored = (await bus.loadState?.(storeAs)) as PlacedSnapshot<State> | null
        return stored && (!load || hasEventsAfter(bus, stored)) ? stored : load?.()
      },
      save: (snapshot) => bus.saveState?.(storeAs, snapshot),
    }
  }
  if (!save || !bus.catchUp) return options
  const checkAndSave = async (snapshot: PlacedSnapshot<State>) => {
    await bus.catchUp?.()
    // If events of this state are gone, the bus has noticed that now, and the projection restarts.
    if (snapshot.epoch === bus.epoch) await save(snapshot)
  }
  return {
    ...options,
    save(snapshot) {
      const saving = checkAndSave(snapshot)
      bus.stayOpenFor?.(saving)
      return saving
    },
  }
}

/** The names of the projections that each bus stores. */
const namesOf = /* @__PURE__ */ new WeakMap<BusLike, Set<string>>()

/** Two projections under one name would each begin with the state of the other one. The returned function gives the name back. */
export function takeName(bus: BusLike, name: string | undefined): () => void {
  if (name === undefined) return () => {}
  const names = namesOf.get(bus) ?? new Set()
  if (names.has(name)) {
    throw invalidArgument(
      `storeAs must be unique: this bus already has a projection ${JSON.stringify(name)}. Reuse it, or close it first`,
    )
  }
  namesOf.set(bus, names.add(name))
  return () => void names.delete(name)
}

/** Whether the state can go on with the events that the bus still has, and those do not begin anew. */
function hasEventsAfter(
  { epoch, earliestAvailableId, inheritedId = 0 }: BusLike,
  state: PlacedSnapshot,
): boolean {
  if (state.epoch === epoch) return state.lastEventId + 1 >= earliestAvailableId
  return inheritedId > 0 && Math.min(state.lastEventId, inheritedId) + 1 >= earliestAvailableId
}

/** The last event that a bus has in common with a state of another epoch. */
export function inheritedFrom(bus: BusLike & Partial<StateKeeper>, epoch: string): number {
  return bus.inheritedFrom?.(epoch) ?? bus.inheritedId ?? 0
}

/**
 * Places a state of an earlier process before the first event of an in-memory bus. A state older than `startAfterId` keeps its
 * id, so that the missing events are noticed.
 */
export function carriedOver<State>(
  bus: BusLike & Partial<Pick<EventBus, 'stats'>>,
  { data, lastEventId }: PlacedSnapshot<State>,
): PlacedSnapshot<State> {
  const startAfterId = bus.stats ? bus.lastEventId - bus.stats().published : 0
  return { data, lastEventId: Math.min(lastEventId, startAfterId), epoch: bus.epoch }
}

/** Returns a function that reports the first state that would not survive being stored as JSON. It never throws. */
export function jsonLossReporter(bus: BusLike): (state: unknown) => void {
  let loss: unknown
  return (state) => {
    if (loss) return
    try {
      loss = findJsonLoss(state)
    } catch (error) {
      loss = error
    }
    if (loss) reportOnce(bus, loss)
  }
}
