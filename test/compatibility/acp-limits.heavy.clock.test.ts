import { beforeEach, describe } from 'vitest'
import { testLimits } from '../integrations/acp/client/limit-table.ts'
import { fakeClock } from '../support/http/surfaces.ts'
import { RELEASES } from './fixtures.ts'
import { useVersions } from './rolling-deploy.ts'

const packageOf = useVersions()

beforeEach(() => void fakeClock())

describe.each(['current', ...RELEASES])('%s clients at a limit', (version) => {
  testLimits({
    clients: () => packageOf(version).acp,
    passesAt: ['maxConnections', 'maxAgents', 'maxAgentsPerOwner'],
  })
})
