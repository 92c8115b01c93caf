/** Opens a bus in the file that it is told, publishes one event, says how that went, and stays. */

import { createSqliteBus } from '../../../../src/backends/sqlite/index.ts'
import { TestDatabase } from '../../../support/sqlite/database.ts'

const [path = ''] = process.argv.slice(2)

try {
  const bus = createSqliteBus({ ...new TestDatabase(path).source, key: 'bus' })
  process.send?.({ epoch: bus.epoch, id: bus.publish({ type: 'tick' })?.id })
} catch (error) {
  const { code, message } = error as Error & { code: string }
  process.send?.({ code, message })
}
setInterval(() => {}, 1000)
