import { beforeEach, describe } from 'vitest'
import { testLimits } from '../integrations/acp/client/limit-table.ts'
import { fakeClock } from '../support/http/surfaces.ts'
import { useVersions } from './rolling-deploy.ts'

const versions = useVersions(['1925ab1'])

beforeEach(() => void fakeClock())

describe('the current clients at a limit', () => {
  testLimits({ passesAt: ['maxConnections', 'maxAgents', 'maxAgentsPerOwner'] })
})

describe('the clients of 1925ab1 at a limit', () => {
  testLimits({ clients: () => versions['1925ab1'].acp, passesAt: ['maxAgents', 'maxAgentsPerOwner'] })
})
