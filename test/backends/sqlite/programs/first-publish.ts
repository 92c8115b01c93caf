/** Reports the ids that the first publishes of a process get, the very first of which has no type. */

import { createSqliteBus } from '../../../../src/backends/sqlite/index.ts'
import { TestDatabase } from '../../../support/sqlite/database.ts'

const bus = createSqliteBus({
  ...new TestDatabase(process.argv[2] as string).source,
  key: 'bus',
  onDiagnostic() {},
})
const ids = [bus.publish({ data: 1 } as never)?.id, bus.publish({ type: 'tick' })?.id]
bus.close()
process.on('message', () => process.send?.(ids))
