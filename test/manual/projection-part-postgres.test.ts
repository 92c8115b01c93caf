/** The route of docs/guides/snapshots.md that shows a part of a projection, as printed. */

import { expect, onTestFinished, test } from 'vitest'
import { createProjection, createStore } from '../../src/extensions/state/index.ts'
import type { BusEvent } from '../../src/index.ts'
import * as nodeEntry from '../../src/server/node/index.ts'
import { serve } from '../support/http/server.ts'
import { importPrinted } from '../support/manual/printed.ts'
import { describeWithDatabases, node, sql } from '../support/postgres/bus.ts'
import { until } from '../support/until.ts'

const counts = {
  initial: {} as Record<string, number>,
  reduce: (state: Record<string, number>, { path = '' }: BusEvent) => ({
    ...state,
    [path]: (state[path] ?? 0) + 1,
  }),
}

describeWithDatabases('a part of a projection', (databases) => {
  test("has only its job's events, each once, also in a new epoch", async () => {
    const url = await databases.create()
    const { bus } = await node(url)
    const projection = createProjection(bus, { ...counts, load: () => null })
    const { serveJob } = importPrinted<{ serveJob(...args: unknown[]): Promise<void> }>(
      'guides/snapshots.md',
      'projection-part.ts',
      { 'resumable-bus/node': nodeEntry },
    )
    const server = await serve((req, res) => serveJob(bus, projection, 'a', req, res, null))
    for (const path of 'aba') await bus.publish({ type: 'step', path })
    const store = createStore(server.url(), counts)
    onTestFinished(store.close)
    await store.ready
    expect(store.getSnapshot()).toEqual({ a: 2 })

    const { epoch } = bus
    await sql(url, 'select resumable_bus.reset_epochs()')
    await until(() => bus.epoch !== epoch)
    for (const path of 'ba') await bus.publish({ type: 'step', path })
    await until(() => (store.getSnapshot().a ?? 0) >= 3)
    expect(store.getSnapshot()).toEqual({ a: 3 })
  })
})
