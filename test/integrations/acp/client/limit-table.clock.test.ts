import { beforeEach } from 'vitest'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { ROWS, testLimits } from './limit-table.ts'

beforeEach(() => void fakeClock())

// The whole table runs in test/compatibility, with earlier clients too.
testLimits(
  { passesAt: ['maxConnections'] },
  ROWS.filter(({ limit, version }) => limit === 'maxConnections' && version === 1),
)
