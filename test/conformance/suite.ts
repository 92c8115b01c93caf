/**
 * The contract of an event bus, over any backend: `describeBus('my bus', { supports, open })` in a test file declares every
 * test. Calls that may be asynchronous are awaited, frames too, whatever time they take; there is no fake clock in it.
 *
 * What a backend must give: after `await publish(x)` on a node, that node's `lastEventId` is at least `x.id`, who was
 * subscribed there has x queued (or is evicted), and who subscribes there without a cursor does not get it; after
 * `await end()` that node has `ended`. Values of `data` have been through JSON or not, bytes are those of the envelope's JSON.
 *
 * Left to the tests of the in-memory bus: the rows with `startAfterId` and all that is about a given `epoch`, since where
 * ids begin and what names them belongs to the log of a backend; identity of events; timers; and that a pending read settles
 * within so many microtasks.
 */

import { afterEach, describe, test } from 'vitest'
import { checkBus } from '../../src/testing/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { aging } from './aging.ts'
import { asyncContext } from './async-context.ts'
import { backpressure } from './backpressure.ts'
import { bytes } from './bytes.ts'
import { catchingUp } from './catching-up.ts'
import { closing } from './closing.ts'
import { conservation } from './conservation.ts'
import { copies } from './copies.ts'
import { ending } from './ending.ts'
import { envelopes } from './envelopes.ts'
import { ephemeral } from './ephemeral.ts'
import { filters } from './filters.ts'
import { following } from './following.ts'
import { handlers } from './handlers.ts'
import { idempotency } from './idempotency.ts'
import { nodes } from './nodes.ts'
import { options } from './options.ts'
import { paging } from './paging.ts'
import { projections } from './projections.ts'
import { publishing } from './publishing.ts'
import { reading } from './reading.ts'
import { resuming } from './resuming.ts'
import { schemas } from './schemas.ts'
import { stats } from './stats.ts'
import { trimming } from './trimming.ts'
import { views } from './views.ts'
import { warnings } from './warnings.ts'
import { type Backend, type Opened, type OpenOptions, publish, type World } from './world.ts'

export type { Backend, ConformingBus, Opened, OpenOptions, Trait } from './world.ts'

const parts = {
  publishing,
  envelopes,
  copies,
  'projections and snapshots': views,
  resuming,
  filters,
  ephemeral,
  warnings,
  backpressure,
  'catching up': catchingUp,
  bytes,
  ending,
  closing,
  reading,
  stats,
  options,
  conservation,
  followBus: following,
  waitForHandlers: handlers,
  schemas,
  trim: trimming,
  readHistory: paging,
  maxAgeMs: aging,
  idempotencyKey: idempotency,
  'async context': asyncContext,
}

/** For running single parts of the suite. Call it inside a `describe`. */
export function useWorld(backend: Backend): World {
  const opened = new Set<Opened>()
  afterEach(async () => {
    for (const one of opened) await one.close()
  })

  const open = async (options: OpenOptions = {}) => {
    const backing = await backend.open(options)
    const one: Opened = {
      ...backing,
      ...(backing.another && { reopen: () => Promise.resolve(backing.bus.close()).then(backing.another) }),
      close: async () => {
        if (opened.delete(one)) await backing.close()
      },
    }
    opened.add(one)
    return one
  }
  return {
    has: (trait) => backend.supports.includes(trait),
    open,
    busWith: async (count, options) => {
      const { bus } = await open(options)
      await publish(bus, count)
      return bus
    },
  }
}

export function describeBus(name: string, backend: Backend): void {
  describe(name, () => {
    const world = useWorld(backend)
    const { open } = world
    test('passes checkBus', { timeout: 4 * PROPERTY_TIMEOUT }, () =>
      checkBus(async (options) => (await open(options)).bus, { ...runs(100), timeout: 10_000 }),
    )
    test('passes checkBus with maxAgeMs, in real time', { timeout: 4 * PROPERTY_TIMEOUT }, () =>
      checkBus(async (options) => (await open(options)).bus, {
        numRuns: 15,
        seed: 1,
        timeout: 10_000,
        maxAgeMs: 200,
      }),
    )
    const all = {
      ...parts,
      ...(world.has('several nodes') && { nodes }),
      ...(world.has('storage') && { 'a projection with storeAs': projections }),
    }
    for (const [title, part] of Object.entries(all)) describe(title, () => part(world))
  })
}
