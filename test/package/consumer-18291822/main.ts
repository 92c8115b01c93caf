/**
 * A program written against commit 18291822, which added `waitForHandlers` and the classes `LogBus` and `SqliteBus`.
 * It stands for users' code: if it stops compiling or running, fix the package and leave this folder as it is.
 */
import assert from 'node:assert/strict'
import pg from 'pg'
import { LogBus } from 'resumable-bus/log'
import { createPostgresBus } from 'resumable-bus/postgres'
import { handleEvents, waitForHandlers } from 'resumable-bus/router'
import { SqliteBus } from 'resumable-bus/sqlite'

async function finishBeforeShutdown(connectionString: string | undefined) {
  const pool = new pg.Pool({ connectionString })
  const bus = await createPostgresBus<{ ticket: string }>({ pool, key: 'kitchen' })
  assert(bus instanceof LogBus)
  assert(!(bus instanceof SqliteBus))

  const printed: string[] = []
  const printer = handleEvents(bus, { type: 'ticket' }, async ({ data }) => {
    await pool.query('select 1')
    printed.push(data)
  })
  for (const data of ['soup', 'pasta']) bus.publish({ type: 'ticket', data })
  assert.equal(await waitForHandlers([printer], 30_000), true)
  assert.deepEqual(printed, ['soup', 'pasta'])

  await printer.close()
  await bus.close()
  await pool.end()
}

void finishBeforeShutdown(process.argv[2]).then(() => console.log('done'))
