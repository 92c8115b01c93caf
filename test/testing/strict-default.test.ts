import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { EventBus } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { checkEndpoint } from '../../src/testing/index.ts'
import { fetchRoute } from './planted.ts'

const quick = { seed: 1, numRuns: 1, timeout: 20_000 }

describe('without strict, checkEndpoint', () => {
  test('fails a route that hides a restart', async () => {
    const route = fetchRoute({ ignoresEpoch: true })
    await expect(checkEndpoint(route, quick)).rejects.toMatchObject({ code: 'silent_gap' })
    await checkEndpoint(route, { ...quick, strict: false })
  })

  test('skips what may be right for the app, and says so', async () => {
    const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
    onTestFinished(() => warn.mockRestore())
    const numeric = (bus: EventBus) => (request: Request) => sseResponse(bus, request, { cursor: 'id' })
    await checkEndpoint(numeric, quick)
    expect(warn.mock.calls).toEqual([[expect.stringContaining('could not test restarts')]])
    await expect(checkEndpoint(numeric, { ...quick, strict: true })).rejects.toMatchObject({
      code: 'silent_gap',
    })
  })

  test('passes a feed that never announces an end', () =>
    checkEndpoint(fetchRoute({ hidesEnd: true }), quick))
})
