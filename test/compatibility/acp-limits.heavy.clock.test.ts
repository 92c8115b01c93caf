import { beforeEach, describe } from 'vitest'
import { testLimits } from '../integrations/acp/client/limit-table.ts'
import { fakeClock } from '../support/http/surfaces.ts'
import { RELEASES } from './fixtures.ts'
import { useVersions } from './rolling-deploy.ts'

/** The clients of e65251c recognize no refusal. */
const releases = RELEASES.filter((release) => release !== 'e65251c')
const packageOf = useVersions(releases)

beforeEach(() => void fakeClock())

describe.each(['current', ...releases])('%s clients at a limit', (version) => {
  const agentLimits = ['maxAgents', 'maxAgentsPerOwner']
  testLimits({
    clients: () => packageOf(version).acp,
    // Those of 1925ab1 recognize only `Too many agents`.
    passesAt: version === '1925ab1' ? agentLimits : ['maxConnections', ...agentLimits],
  })
})
