/** Publishes 100 events to a file, and ends in the given way before the turn is over. */

import { createSqliteBus } from '../../../../src/backends/sqlite/index.ts'
import { TestDatabase } from '../../../support/sqlite/database.ts'

const [path, ending] = process.argv.slice(2) as [string, string]
const file = new TestDatabase(path)
if (ending === 'closes its database in an earlier listener') process.on('exit', () => file.close())
const bus = createSqliteBus({ database: file.database, key: 'bus' })

function publish(): void {
  const hasKeys = ending === 'exits after a retry of each event'
  for (let n = 1; n <= 100; n++)
    void bus.publish({ type: 'note', data: n }, { idempotencyKey: hasKeys ? `${n}` : undefined })
}

async function main(): Promise<void> {
  if (ending === 'exits in its own transaction')
    file.database.exec('CREATE TABLE orders (id); BEGIN; INSERT INTO orders VALUES (1)')
  if (ending === 'publishes in its exit listener') process.on('exit', publish)
  else publish()

  if (ending === 'ends') void bus.end()
  else if (ending === 'exits with a batch in flight') await undefined
  else if (ending === 'exits after a retry of each event') {
    await new Promise(setImmediate)
    publish()
  } else if (ending === 'exits after an ephemeral event') {
    bus.publishEphemeral({ type: 'typing', data: 'secret' })
    await new Promise(setImmediate)
  }
  if (ending !== 'throws') process.exit(3)
}

void main()
process.on('uncaughtException', () => process.exit(3))
if (ending === 'throws') throw new Error('a bad row')
