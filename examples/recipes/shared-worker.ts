// Manual: docs/guides/handlers.md
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Pool } from 'pg'
import { type BusEvent, type BusLike, type FollowedItem, followBus } from 'resumable-bus'

/** A claim that has not been renewed for this long belongs to a process that has crashed. */
const CLAIM_MS = 30_000

export interface SharedTask {
  pool: Pool
  /** The worker's row in the table `cursors`. Use each name with only one bus. */
  name: string
  handle(event: BusEvent): Promise<void>
  /** Makes up for lost events, for example by reindexing your tables. Must cover all events published before the call. */
  rebuild(): Promise<void>
}

/** Prints errors and retries. Resolves when `signal` has aborted or the bus has ended, and rejects if the bus closes first. */
export async function runSharedWorker(bus: BusLike, task: SharedTask, signal: AbortSignal) {
  const owner = randomUUID()
  while (!signal.aborted) {
    try {
      if (await follow(bus, task, owner, signal)) return
    } catch (error) {
      if (bus.closed) throw error
      console.error(`the worker ${task.name} failed, and will retry`, error)
    }
    await sleep(1000, undefined, { signal }).catch(() => {})
  }
}

/** Works from the saved cursor on. Returns false if another process has the next frame. */
async function follow(bus: BusLike, task: SharedTask, owner: string, signal: AbortSignal) {
  const { pool, name } = task
  await pool.query("insert into cursors (worker, cursor) values ($1, '0') on conflict do nothing", [name])
  let saved: string = (await pool.query('select cursor from cursors where worker = $1', [name])).rows[0]
    .cursor

  /** Changes the row only if it still has the saved cursor, so that a late statement cannot move it back. */
  async function update(change: string, condition: string, value: string) {
    const statement = `update cursors set ${change} where worker = $1 and cursor = $2 and (${condition})`
    return (await pool.query(statement, [name, saved, value])).rowCount === 1
  }
  const isAvailable = `owner is null or owner = $3 or claimed_at < now() - interval '${CLAIM_MS} ms'`
  const claim = () => update('owner = $3, claimed_at = now()', isAvailable, owner)
  const renew = () => update('claimed_at = now()', 'owner = $3', owner).catch(console.error)
  const release = () => update('owner = null', 'owner = $3', owner).catch(console.error)
  const save = (cursor: string) => update('cursor = $3, owner = null', 'true', cursor)

  let rebuiltTo = 0 // a full log deletes further events during a rebuild, which already covers them
  async function work(frame: FollowedItem['frame']) {
    if (frame.id !== undefined) {
      rebuiltTo = 0 // a later gap is a new loss
      await task.handle(frame)
    } else if (frame.type === 'state_resync_required') {
      const { reason, earliestAvailableId } = frame.data
      if (reason === 'ring_evicted' && earliestAvailableId - 1 <= rebuiltTo) return
      rebuiltTo = bus.lastEventId
      await task.rebuild()
    }
  }

  for await (const { cursor, frame } of followBus(bus, { cursor: saved, signal })) {
    if (frame.type === 'replay_complete' && cursor === saved) continue
    if (!(await claim())) return false
    const renewal = setInterval(renew, CLAIM_MS / 6)
    try {
      await work(frame)
    } catch (error) {
      await release() // another process, such as one with a fix, need not wait for the claim
      throw error
    } finally {
      clearInterval(renewal)
    }
    if (!(await save(cursor))) return false
    saved = cursor
  }
  return true
}
