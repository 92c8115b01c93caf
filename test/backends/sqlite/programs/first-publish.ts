/** Reports the ids that the first publishes of a process get, the very first of which has no type. */

import { createSqliteBus } from '../../../../src/backends/sqlite/index.ts'
import { TestDatabase } from '../../../support/sqlite/database.ts'

const bus = createSqliteBus({
  ...new TestDatabase(process.argv[2] as string).source,
  key: 'bus',
  onDiagnostic() {},
})
const published = [bus.publish({ data: 1 } as never), bus.publish({ type: 'tick' })]
void bus.close()
process.on('message', async () => process.send?.((await Promise.all(published)).map((event) => event?.id)))
