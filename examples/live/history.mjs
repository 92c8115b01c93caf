/**
 * The demo's bus and its state, in a file: the server may restart, and its pages go on. Where the file cannot be used, both are in
 * memory, and the page says why.
 */
import { DatabaseSync } from 'node:sqlite'
import { EventBus } from 'resumable-bus'
import { createSqliteBus } from 'resumable-bus/sqlite'
import { createProjection } from 'resumable-bus/state'
import { counts } from './public/reducer.js'

function openFile(path) {
  let database
  try {
    database = new DatabaseSync(path)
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
    const reason = error.code === 'file_in_use' ? 'another demo is using the database' : error.message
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
export function openHistory(path) {
  const { diary, storeAs, createBus, closeFile, reason } = openFile(path)
  const { value: found } = createProjection(diary, { ...lastBus, storeAs })
  let current = found ? open(note('server_started')) : begin(counts.initial)

  /** Returns what the diary tells after the new entry. */
  function note(type, data) {
    return lastBus.reduce(found, diary.publish({ type, data, at: Date.now() }))
  }

  function begin(before) {
    return open(note('new_bus', before))
  }

  function open({ id, before, since, restarts }) {
    const key = `bus ${id}`
    const bus = createBus({ key })
    return {
      key,
      bus,
      since,
      restarts,
      projection: createProjection(bus, { ...counts, initial: before, storeAs }),
    }
  }

  return {
    get bus() {
      return current.bus
    },
    /** The state, and the events in it. */
    get state() {
      return { ...current.projection.value, epoch: current.bus.epoch }
    },
    /** What the page says of it. */
    describe: () => ({ since: current.since, restarts: current.restarts, reason }),
    /** Begins a bus with a new epoch and an empty ring. Its state goes on from that of the old one. */
    renew() {
      const old = current
      current = begin({ ...old.projection.value, lastId: 0 })
      old.bus.close({ drain: false })
      // Deletes its events.
      createBus({ key: old.key, ttlMs: 1 }).close()
    },
    close() {
      current.bus.close()
      diary.close()
      closeFile()
    },
  }
}
