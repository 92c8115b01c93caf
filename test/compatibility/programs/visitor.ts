/** Opens a SQLite file with the current source or the given module, and publishes. At a message, it publishes again and leaves. */

import { createRequire } from 'node:module'
import * as current from '../../../src/backends/sqlite/index.ts'
import { TestDatabase } from '../../support/sqlite/database.ts'

const [path, entry] = process.argv.slice(2) as [string, string?]

async function main(): Promise<void> {
  const { createSqliteBus }: typeof current = entry ? createRequire(entry)(entry) : current
  const file = new TestDatabase(path)
  const bus = createSqliteBus({ ...file.source, key: 'bus' })
  const event = await bus.publish({ type: 'came' })
  process.once('message', async () => {
    await bus.publish({ type: 'left' })
    await bus.close()
    file.close()
    process.disconnect?.()
  })
  process.send?.({ epoch: bus.epoch, id: event?.id })
}

main().catch(({ code }) => process.send?.({ code }, () => process.exit()))
