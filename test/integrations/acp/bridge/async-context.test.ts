import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, onTestFinished, test } from 'vitest'
import { MockAgent } from '../../../support/acp/agent.ts'
import { scene } from '../../../support/acp/bridge.ts'

test('connectAgent runs in the context of its request, and onDiagnostic in that of the bridge', async () => {
  const context = new AsyncLocalStorage()
  onTestFinished(() => context.disable())
  const seen = { agents: [] as unknown[], diagnostics: new Set() }
  const found = context.run('operator', () =>
    scene({ onDiagnostic: () => seen.diagnostics.add(context.getStore()) }, () => {
      seen.agents.push(context.getStore())
      return new MockAgent()
    }),
  )
  await Promise.all(['ada', 'bob'].map((user) => context.run(user, () => found.initialize())))
  expect(seen).toEqual({ agents: ['ada', 'bob'], diagnostics: new Set(['operator']) })
})
