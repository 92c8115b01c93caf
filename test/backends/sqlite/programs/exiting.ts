/** Publishes 100 events to a file, and ends in the given way before the turn is over. */

import { createSqliteBus } from '../../../../src/backends/sqlite/index.ts'
import { TestDatabase } from '../../../support/sqlite/database.ts'

const [path, ending] = process.argv.slice(2) as [string, string]
const file = new TestDatabase(path)
if (ending === 'closes its database in an earlier listener') process.on('exit', () => file.close())
const bus = createSqliteBus({ database: file.database, key: 'bus' })

function publish(): void {
  for (let n = 1; n <= 100; n++) bus.publish({ type: 'note', data: n })
}

if (ending === 'publishes in its exit listener') process.on('exit', publish)
else if (ending === 'exits in its own transaction') {
  file.database.exec('CREATE TABLE orders (id); BEGIN; INSERT INTO orders VALUES (1)')
  publish()
} else publish()

if (ending !== 'throws') process.exit(3)
process.on('uncaughtException', () => process.exit(3))
throw new Error('a bad row')
