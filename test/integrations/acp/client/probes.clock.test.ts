import { expect, onTestFinished, test, vi } from 'vitest'
import * as acp from '../../../../src/integrations/acp/index.ts'
import { silentNetwork } from '../../../support/client/silent-network.ts'
import { passWithTurns } from '../../../support/clock.ts'
import { Deployment } from '../support/deployment.ts'

test.each([1, 2] as const)(
  'in version %d, probes do not slow down in a silent outage, since the grace period is running',
  async (version) => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
    onTestFinished(() => void vi.useRealTimers())
    const deployment = new Deployment({ transport: 'HTTP', version })
    onTestFinished(() => deployment.close())
    const network = silentNetwork((request) => deployment.bridge.handleRequest(request))
    const createAcpHttpStream: typeof acp.createAcpHttpStream = (url, { signal, onOpen, onRetry } = {}) =>
      acp.createAcpHttpStream(url, { signal, onOpen, onRetry })
    const page = await deployment.connect({ clients: { ...acp, createAcpHttpStream } })
    await passWithTurns(1000)

    network.goSilent(57_000)
    await passWithTurns(57_000)
    expect([new Set(network.probeDelays()), page.notices.at(-1)]).toEqual([new Set([700]), 'retry'])
    await passWithTurns(1500)
    expect(page.notices.at(-1)).toBe('open')
  },
)
