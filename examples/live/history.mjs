/**
 * The demo's bus and its state, in a file: the server may restart, and its pages go on. Where the file cannot be used, both are in
 * memory, and the page says why.
 */
import { DatabaseSync } from 'node:sqlite'
import { EventBus } from 'resumable-bus'
import { createSqliteBus } from 'resumable-bus/sqlite'
import { createProjection } from 'resumable-bus/state'
import { counts } from './public/reducer.js'

const SQLITE_BUSY = 5

function openFile(path) {
  let database
  try {
    database = new DatabaseSync(path)
    // Buses can share a file, but a second demo would mix its input into this one's, and restart its bus.
    database.exec('PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; COMMIT')
    // Throws where the file cannot be used.
    const diary = createSqliteBus({ database, key: 'diary' })
    return {
      diary,
      storeAs: 'state',
      createBus: (options) => createSqliteBus({ database, ...options }),
      closeFile: () => database.close(),
    }
  } catch (error) {
    database?.close()
    const reason = error.errcode === SQLITE_BUSY ? 'another demo is using the database' : error.message
    return { diary: new EventBus(), createBus: () => new EventBus(), closeFile() {}, reason }
  }
}

/** The diary tells which bus is the present one, with what state it began, and how often the server was started since. */
const lastBus = {
  initial: null,
  reduce: (last, { id, type, data, at }) =>
    type === 'new_bus'
      ? { id, before: data, since: at, restarts: 0 }
      : { ...last, restarts: last.restarts + 1 },
}

/** @param {string} path Of the file, which is made where there is none. */
export async function openHistory(path) {
  const { diary, storeAs, createBus, closeFile, reason } = openFile(path)
  const last = createProjection(diary, { ...lastBus, storeAs })
  await last.ready
  let current = await (last.value ? open('server_started') : open('new_bus', counts.initial))
  /** Settles when the last renewal has. Events wait for it, so that each is in the state of exactly one bus. */
  let renewed = Promise.resolve()
  /** The last event's publish. */
  let published

  /** Adds an entry to the diary, and opens the bus that the diary then names. */
  async function open(type, data) {
    await diary.publish({ type, data, at: Date.now() })
    const { id, before, since, restarts } = last.value
    const key = `bus ${id}`
    const bus = createBus({ key })
    const projection = createProjection(bus, { ...counts, initial: before, storeAs })
    await projection.ready
    return { key, bus, since, restarts, projection }
  }

  async function renew(stored) {
    const old = current
    await Promise.allSettled([stored])
    current = await open('new_bus', { ...old.projection.value, lastId: 0 })
    await old.bus.close({ drain: false })
    // Deletes its events a few seconds later.
    await createBus({ key: old.key, ttlMs: 3000 }).close()
  }

  return {
    get bus() {
      return current.bus
    },
    /** Resolves with the event once it is stored. */
    publish(input) {
      published = renewed.then(() => current.bus.publish(input))
      return published
    },
    /** The state, and the events in it. */
    get state() {
      return { ...current.projection.value, epoch: current.bus.epoch }
    },
    /** What the page says of it. */
    describe: () => ({ since: current.since, restarts: current.restarts, reason }),
    /** Begins a bus with a new epoch and an empty ring. Its state goes on from that of the old one. */
    renew() {
      const stored = published
      const renewal = renewed.then(() => renew(stored))
      renewed = renewal.catch(() => {})
      return renewal
    },
    async close() {
      await renewed
      await Promise.all([current.bus.close(), diary.close()])
      closeFile()
    },
  }
}
