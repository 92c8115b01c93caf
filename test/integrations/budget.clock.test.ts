import { describe, expect, it } from 'vitest'
import type { AcpLimits } from '../../src/integrations/acp/index.ts'
import { resumable } from '../../src/integrations/fetch/index.ts'
import { scene } from '../support/acp/bridge.ts'
import { Tab } from '../support/acp/tab.ts'
import { range } from '../support/bus/frames.ts'
import { BUDGET_BYTES, LARGE_TEXT, useTinyBudget } from '../support/bus/tiny-budget.ts'
import { command, keyed } from '../support/fetch/requests.ts'
import { createEventStore, isUnknown, replay, storeNotes } from '../support/mcp/mcp.ts'
import { until } from '../support/until.ts'

useTinyBudget()

const RESYNC = '_resumable_bus/state_resync_required'

describe('the memory budget', () => {
  it.each<[AcpLimits, boolean]>([
    [{}, false],
    [{ maxRingBytes: 2 ** 22 }, true],
  ])('covers the ring of an ACP stream unless it has a limit: %o', async (limits, keepsAll) => {
    const { agent, newSession, get } = await scene({ limits }).initialize()
    const { session, stream } = await newSession()
    for (const count of range(1, 100)) {
      agent.chunk(session, LARGE_TEXT)
      await stream.until(({ chunks }) => chunks.length === count)
    }
    stream.disconnect()
    const again = await (await get(session, 0)).untilReplayed()
    expect([again.chunks.length === 100, again.log.includes(RESYNC)]).toEqual([keepsAll, !keepsAll])
  })

  it.each<[AcpLimits, boolean]>([
    [{}, false],
    [{ maxTotalTranscriptBytes: 2 ** 28 }, true],
  ])('covers ACP transcripts unless they have a limit: %o', async (limits, keepsAll) => {
    const found = scene({ authorize: () => 'ada', limits: { maxRingBytes: 2 ** 22, ...limits } })
    const first = await Tab.withNewSession(found, {})
    for (let n = 0; n < 100; n++) found.agents[0]?.chunk(first.session, LARGE_TEXT)
    await until(() => first.text.length === 1_000_000)
    const second = await Tab.open(found, {})
    const load = await second.load(first.session)
    await until(() => second.responseTo(load) !== undefined)
    const isTold = second.messages.some(({ method }) => method === RESYNC)
    expect([second.text.length === 1_000_000, isTold]).toEqual([keepsAll, !keepsAll])
  })

  it.each([
    [{}, false],
    [{ maxBytes: 2 ** 24 }, true],
  ])('covers an MCP store unless it has a limit: %o', async (options, keepsAll) => {
    const store = createEventStore(options)
    const ids = await storeNotes(store, 'stream', ...range(1, 100).map(() => LARGE_TEXT))
    expect(await isUnknown(store, ids[0] as string)).toBe(!keepsAll)
    expect((await replay(store, ids[94] as string)).ids).toEqual(ids.slice(95))
  })

  it.each([
    [{}, [true, true, false, false]],
    [{ maxTotalBytes: 2 ** 28 }, [true, true, true, true]],
  ])('is the default maxTotalBytes of resumable: %o', async (options, expected) => {
    const route = resumable(() => new Response(new ReadableStream()), options)
    const isResumable: boolean[] = []
    for (const key of 'abcd') {
      const body = new Uint8Array(Math.round(0.4 * BUDGET_BYTES))
      const response = await route(keyed({ 'idempotency-key': key, ...command('start') }, body))
      isResumable.push(response.headers.has('resumable-run'))
    }
    expect(isResumable).toEqual(expected)
  })
})
