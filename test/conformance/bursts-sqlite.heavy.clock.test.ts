import { openNode } from '../support/log/shared-bus.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { SQLITE_LIBRARY } from '../support/sqlite/database.ts'
import { describeBursts, type Start } from './bursts.ts'
import { describeStateBursts } from './state-bursts.ts'

const start: Start = async () => {
  const file = TestFile.forTest()
  return (options) => openNode(async (all) => file.openApart(all), options)
}

describeBursts(SQLITE_LIBRARY, start)
describeStateBursts(SQLITE_LIBRARY, start, { deletionStep: 8 })
