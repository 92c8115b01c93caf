/* The strict scenario that publishes throughout a request. The generated ones publish at the first `await`, which is often a login. */

import { EndpointRun, type RunContext } from './endpoint-run.ts'
import { BUS, connectAndCatchUp, countToPublish, type FixedCheck } from './fixed-check.ts'
import { pause, type Trial } from './property.ts'

/** A wait of less than a timer tick is hit only by chance, and an event need not change the state. */
const ROUNDS = 4
/** The first events may come from a replay, so publishing goes on until later ones have arrived too. */
const DELIVERIES = 3

export const RACE_CHECK: FixedCheck = {
  rule:
    'No event may be lost or repeated while the handler runs. Read the ID or subscribe before a query, not after it. ' +
    'This scenario depends on timing, so a rerun may not fail again.',
  path: 'strict:race',
  run: checkRace,
}

async function checkRace(context: RunContext): Promise<void> {
  const { trial } = context
  const run = await EndpointRun.start(context, BUS)
  run.publish(countToPublish(context))
  await connectAndCatchUp(run, context)
  for (const isNew of [false, true]) {
    const remainingMs = trial.startWaiting()
    for (let round = 0; round < ROUNDS && remainingMs() > 0; round++) {
      await run.take({ kind: 'disconnect' })
      if (isNew) run.useNewClient()
      else run.publish(1)
      // A route may give up on what it buffers during its query, as long as it says so.
      run.client.acceptsAnyResync = true
      await pause()
      await connectWhilePublishing(run, trial, remainingMs)
      trial.step('stop publishing, and read all events')
      if (run.client.isBehind) await run.catchUp()
    }
  }
}

async function connectWhilePublishing(
  run: EndpointRun,
  trial: Trial,
  remainingMs: () => number,
): Promise<void> {
  let isConnecting = true
  // On timers, as other requests would publish. Between two microtasks, even a correct state may lag behind the bus.
  async function publish(): Promise<void> {
    for (await pause(1); isConnecting && remainingMs() > 0; await pause(1)) run.publishNext()
  }
  trial.step('start to publish an event every millisecond')
  publish().catch((error) => trial.fail(error))
  try {
    await run.connect()
    const { position } = run.client.audit
    for (let delivery = 0; delivery < DELIVERIES; delivery++) {
      const lastId = run.bus.published.length
      await run.readUntil(() => (position.id ?? 0) > lastId, remainingMs)
    }
  } finally {
    isConnecting = false
  }
}
