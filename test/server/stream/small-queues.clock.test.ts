import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { connect, ENDPOINTS, type Endpoint, post } from '../../support/http/crowd.ts'
import { until } from '../../support/until.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

it.each([{ maxQueued: 40 }, { maxQueuedBytes: 2000 }])(
  'postponed writes do not fill the queues of a busy room with %o',
  async (limit) => {
    const bus = new EventBus({ ringSize: 0, onDiagnostic() {}, ...limit })
    const clients = await connect(ENDPOINTS.serveSse as Endpoint, bus, 40)
    await post(bus, 60)
    expect(bus.stats()).toMatchObject({ warned: 0, evicted: 0 })
    await until(() => clients.every(({ numbers }) => numbers.length === 60))
    bus.close()
  },
)
