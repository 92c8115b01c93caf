import { describe, expect, test } from 'vitest'
import { Outcomes } from '../../../../src/integrations/acp/agent/history/outcomes.ts'
import { flush } from '../support/deployment.ts'
import { ModelAgent } from '../support/model-agent.ts'
import { deploy } from '../support/scenes.ts'

describe.each([1, 2] as const)('version %i', (version) => {
  test.each([
    ['reaches its owner in a later agent', 'ada', 'ada', '?later', ['max_tokens']],
    ['does not reach another user with the same session ID', 'ada', 'eve', '?later', []],
    ['does not reach the agent of another path', 'ada', 'ada', '/other', []],
    ['is not retained without a user ID', true, true, '?later', []],
  ])('the outcome of a turn %s', async (_, owner, visitor, query, expected) => {
    const [first, second] = [new ModelAgent(version, {}), new ModelAgent(version, {})]
    const setup = { version, transport: 'WebSocket' } as const
    const { site } = deploy(setup, {
      authorize: ({ url }) => (url.includes(query) ? visitor : owner),
      connectAgent: (context) => (context.request.url.includes(query) ? second : first).connect(context),
    })
    const page = await site.create()
    void page.prompt('go')
    await flush()
    first.finish('max_tokens')
    await flush()
    await page.close()
    await flush()
    const { received } = await site.join({ query })
    expect(second.received).not.toEqual([])
    expect(received.flatMap(({ params }) => (params?.update ?? params)?.stopReason ?? [])).toEqual(expected)
  })
})

describe('the retained outcomes', () => {
  const REFUSAL = { stopReason: 'refusal' }

  test('are bounded in number, and the oldest are dropped', () => {
    const outcomes = new Outcomes(new Map(), 'ada', '/acp')
    for (let n = 0; n < 2000; n++) outcomes.set(`s${n}`, REFUSAL)
    expect([outcomes.get('s0'), outcomes.get('s1999')]).toEqual([undefined, REFUSAL])
  })

  test('omit an oversized one, and the one that it replaces', () => {
    const outcomes = new Outcomes(new Map(), 'ada', '/acp')
    outcomes.set('s', REFUSAL)
    outcomes.set('s', { error: { message: 'x'.repeat(100_000) } })
    expect(outcomes.get('s')).toBeUndefined()
  })
})
