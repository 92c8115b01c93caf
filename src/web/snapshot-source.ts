/** The state that a stream begins with: of a projection, for all streams, or of a function, for one request alone. */

import { reportOnce } from '../core/bus-hooks.ts'
import type { EncodingCache } from '../core/encoding-cache.ts'
import { controlFrame, type SnapshotFrame } from '../core/event.ts'
import { checkSnapshot, type PlacedSnapshot, type ProjectedState, type Snapshot } from '../core/snapshot.ts'
import type { BusLike } from '../index.ts'
import { MAX_STATE_DEPTH, toJson } from '../util/json-depth.ts'
import { findJsonLoss } from '../util/json-loss.ts'

/** A projection, which every stream may share, or a function that makes a snapshot for one request. */
export type SnapshotOption = ProjectedState | (() => Snapshot | PromiseLike<Snapshot>)

/** A snapshot whose JSON is made. */
export interface SerialisedSnapshot {
  readonly frame: SnapshotFrame
  readonly cache: EncodingCache
  readonly lastEventId: number
  readonly epoch: string
}

export function isProjection(option: SnapshotOption): option is ProjectedState {
  return typeof option === 'object'
}

/** Asks for the state as it is now. */
export async function takeSnapshot(bus: BusLike, option: SnapshotOption): Promise<SerialisedSnapshot> {
  if (isProjection(option)) {
    await option.ready
    return snapshotOf(bus, option)
  }
  const { epoch } = bus
  return serialise(bus, checkSnapshot(await option(), epoch))
}

/** Snapshot functions are usually created per request, so a loss is reported once per bus. */
const busesWithLoss = /* @__PURE__ */ new WeakSet<BusLike>()

function reportJsonLoss(bus: BusLike, state: unknown): void {
  if (busesWithLoss.has(bus)) return
  const loss = findJsonLoss(state)
  if (!loss) return
  busesWithLoss.add(bus)
  reportOnce(bus, loss)
}

/** The last snapshot of a projection, or the reason why JSON cannot carry its state. */
interface LastSnapshot {
  readonly lastEventId: number
  readonly epoch: string
  readonly serialised: Promise<SerialisedSnapshot>
}

/** Thousands of clients may ask a projection for its state at once, as after a restart. */
const lastSnapshots = /* @__PURE__ */ new WeakMap<ProjectedState, LastSnapshot>()

function snapshotOf(bus: BusLike, projection: ProjectedState): Promise<SerialisedSnapshot> {
  const { value, lastEventId, epoch } = projection
  const last = lastSnapshots.get(projection)
  if (last?.lastEventId === lastEventId && last.epoch === epoch) return last.serialised
  const serialised = serialise(bus, { data: value, lastEventId, epoch })
  lastSnapshots.set(projection, { lastEventId, epoch, serialised })
  return serialised
}

/** Makes the JSON before it returns: the state may be changed in place before it is sent. */
async function serialise(
  bus: BusLike,
  { data, lastEventId, epoch }: PlacedSnapshot,
): Promise<SerialisedSnapshot> {
  const frame = controlFrame('snapshot', data)
  const cache: EncodingCache = { data: toJson(data, MAX_STATE_DEPTH) }
  reportJsonLoss(bus, data)
  return { frame, cache, lastEventId, epoch }
}
