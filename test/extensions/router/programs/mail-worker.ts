/** Runs a stored handler with the default options of its bus, and appends `<ID> <attempt>` to a file for each call. */

import { openSync, writeSync } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import pg from 'pg'
import { createClient } from 'redis'
import { createPostgresBus } from '../../../../src/backends/postgres/index.ts'
import { createRedisBus } from '../../../../src/backends/redis/index.ts'
import { handleEvents } from '../../../../src/extensions/router/index.ts'

export interface WorkerSetup {
  readonly url: string
  readonly key: string
  readonly file: string
  readonly concurrency: number
  /** The process is killed in the first call for each of these events. */
  readonly fatalIds: readonly number[]
}

async function main({ url, key, file, concurrency, fatalIds }: WorkerSetup): Promise<void> {
  const calls = openSync(file, 'a')
  const report = (fault: unknown) => process.send?.(String(fault))
  const bus = url.startsWith('redis:')
    ? await createRedisBus({ client: createClient({ url }), key })
    : await createPostgresBus({ pool: new pg.Pool({ connectionString: url }), key })
  handleEvents(
    bus,
    { type: 'order.placed', storeAs: 'mails', lastEventId: 0, concurrency, onError: report },
    async ({ id }, { attempt }) => {
      await setImmediate()
      // Before the write, so that this event is lost unless its call is repeated.
      if (attempt === 1 && fatalIds.includes(id)) process.kill(process.pid, 'SIGKILL')
      writeSync(calls, `${id} ${attempt}\n`)
    },
  )
  // An idle handler does not keep its process alive.
  process.on('disconnect', () => process.exit())
}

void main(JSON.parse(process.argv[2] as string))
