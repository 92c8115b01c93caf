/* Finds the first events of retried publishes. A driver only looks up keys: its log keeps more events than the bus retains. */

import type { BusEvent } from '../../../core/api/event.ts'
import { checkId } from '../entries.ts'
import { invalidLog } from '../errors.ts'
import type { LogTail } from '../read/tail.ts'

/** Any other result of `appendWithKeys` would drop an event, or make the bus send the same batch forever. */
export function checkDuplicates(
  ids: readonly number[],
  keys: readonly string[],
  fromId: number,
): readonly number[] {
  const isValid = (id: number, at: number) =>
    checkId('an ID from appendWithKeys', id) === 0 || (id >= fromId && keys[at] !== '')
  if (ids.length === keys.length && ids.every(isValid) && ids.some((id) => id > 0)) return ids
  throw invalidLog(
    'appendWithKeys must return 0 or an ID of at least fromId for each event, and append if all are 0',
  )
}

/** The publishes that wait for their first events. The reads have no timeout of their own, since they may wait behind a burst too. */
interface Waiter {
  /** Aborts when all of those publishes have timed out. */
  readonly signal: AbortSignal
  /** A read of older events was sent. The tail reports its own reads. */
  onRequest(request: Promise<unknown>): void
  onProgress(): void
}

/**
 * Catches up, and returns those of these IDs that the bus still retains, each with its event, or undefined if that cannot be read.
 * Returns none if the epoch has changed.
 */
export async function readRetained(
  tail: LogTail,
  epoch: string,
  ids: readonly number[],
  { signal, onRequest, onProgress }: Waiter,
): Promise<Map<number, BusEvent | undefined>> {
  async function read<T>(request: () => Promise<T>): Promise<T> {
    const result = await tail.gateway.retry(request, signal)
    signal.throwIfAborted()
    onProgress()
    return result
  }
  const catchUp = () => read(() => tail.catchUp(signal))
  const isRetained = (id: number) => tail.epoch === epoch && id >= tail.earliestId
  await catchUp()
  const wanted = ids.filter(isRetained).sort((a, b) => a - b)
  const window = tail.window.view()
  const toId = Math.min(wanted.at(-1) ?? 0, window.earliestId - 1)
  const events = new Map<number, BusEvent>()
  let page: readonly BusEvent[] = []
  for (const id of wanted.filter((id) => id <= window.head)) {
    if (id <= toId && id > (page.at(-1)?.id ?? 0)) {
      const request = read(() => tail.pages.load(id - 1, toId, signal))
      onRequest(request)
      page = await request
    }
    const event = id > toId ? window.event(id) : page[id - (page[0]?.id ?? 0)]
    if (event) events.set(id, event)
  }
  // A missing event may have been trimmed meanwhile.
  if (events.size < wanted.length) await catchUp()
  return new Map(wanted.filter(isRetained).map((id) => [id, events.get(id)]))
}
