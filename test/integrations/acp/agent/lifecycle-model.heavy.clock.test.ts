/*
 * Random lives of sessions in two agents of one owner. After each step, the agents have exactly the model's sessions open. The bridge
 * shows which ones it knows by opening them without asking an agent.
 *
 * A killed page stays in its sessions. Yet its user can always open one that has no connected page and no progressing work.
 */

import fc from 'fast-check'
import { expect, test } from 'vitest'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { Deployment, flush, pass, SETUPS } from '../support/deployment.ts'
import { textBlock } from '../support/model-agent.ts'
import type { Page } from '../support/page.ts'
import { openWith } from '../support/scenes.ts'
import { StoringAgents } from '../support/storing-agents.ts'

const GRACE_MS = 1000
const WAIT_MS = 600

const STEP = fc.record({
  action: fc.constantFrom(
    'create',
    'open',
    'open',
    'prompt',
    'ask',
    'finish',
    'close',
    'delete',
    'leave',
    'kill',
    'wait',
  ),
  query: fc.constantFrom('?a', '?b'),
  tab: fc.nat(1),
  pick: fc.nat(3),
})
type Step = typeof STEP extends fc.Arbitrary<infer Value> ? Value : never

interface OpenSession {
  readonly query: string
  readonly pages: Set<Page>
  unusedMs: number
}

async function run(site: Deployment, agents: StoringAgents, steps: Step[]): Promise<void> {
  const pages = new Map<string, Page>()
  const model = new Map<string, OpenSession>()
  const created: string[] = []
  const isUsed = (id: string) => agents.turns.has(id) || (model.get(id)?.pages.size ?? 0) > 0
  const killed = new Set<Page>()
  const connectedIn = (id = '') => [...(model.get(id)?.pages ?? [])].filter((page) => !killed.has(page))
  const isNeeded = (id: string) =>
    connectedIn(id).length > 0 || (agents.turns.has(id) && !agents.waiting.has(id))
  // These keep the agents from being closed as unattended.
  for (const query of ['?a', '?b']) await site.connect({ query })

  async function open(page: Page, query: string, sessionId: string): Promise<void> {
    const session = model.get(sessionId)
    const { openCount } = agents
    const processes = agents.processes.filter(({ signal }) => !signal.aborted)
    const { error } = await openWith(page, { sessionId })
    const isKnown = session?.query === query
    if (!isKnown && isNeeded(sessionId)) return expect(error.data.code).toBe('session_in_use')
    expect([error, agents.openCount - openCount]).toEqual([undefined, isKnown ? 0 : 1])
    model.set(sessionId, { query, pages: new Set([page, ...(isKnown ? session.pages : [])]), unusedMs: 0 })
    // A move may stop the old process, which must cost only sessions that nobody needs.
    for (const stopped of processes.filter(({ signal }) => signal.aborted)) {
      for (const [id, other] of model) if (other.query === stopped.query && !isNeeded(id)) model.delete(id)
    }
  }

  for (const { action, query, tab, pick } of steps) {
    const page = pages.get(query + tab) ?? (await site.connect({ query }))
    pages.set(query + tab, page)
    const sessionId = [...agents.stored.keys()][pick % agents.stored.size]
    const session = model.get(sessionId ?? '')
    const [member] = connectedIn(sessionId)
    if (action === 'create' || sessionId === undefined) {
      const { result } = await page.create()
      created.push(result.sessionId)
      model.set(result.sessionId, { query, pages: new Set([page]), unusedMs: 0 })
    } else if (action === 'open') await open(page, query, sessionId)
    else if (action === 'leave') {
      await page.close()
      pages.delete(query + tab)
      for (const each of model.values()) each.pages.delete(page)
    } else if (action === 'kill') {
      page.unload()
      pages.delete(query + tab)
      killed.add(page)
    } else if (action === 'wait') {
      await pass(WAIT_MS)
      for (const [id, each] of model) {
        if (!isUsed(id)) each.unusedMs += WAIT_MS
        if (each.unusedMs >= GRACE_MS) model.delete(id)
      }
    } else if (agents.turns.has(sessionId)) {
      if (action === 'finish' && !agents.waiting.has(sessionId)) agents.turns.get(sessionId)?.()
    } else if ((action === 'prompt' || action === 'ask') && member) {
      void member.request('session/prompt', { sessionId, prompt: [textBlock('go')] })
      await flush()
      if (action === 'ask') agents.ask(sessionId)
    } else if (action === 'close' && member) {
      await member.request('session/close', { sessionId })
      session?.pages.delete(member)
      if (!isUsed(sessionId)) model.delete(sessionId)
    } else if (action === 'delete') {
      await page.request('session/delete', { sessionId })
      await flush()
      for (const other of connectedIn(sessionId)) {
        const notices = other.received.filter(
          ({ params }) => params?.sessionId === sessionId && params.reason === 'session_closed',
        )
        expect(notices).toHaveLength(other === page ? 0 : 1)
      }
      model.delete(sessionId)
    }
    await flush()
    expect(agents.violations).toEqual([])
    expect(created.map((id) => agents.holdersOf(id).join())).toEqual(
      created.map((id) => model.get(id)?.query ?? ''),
    )
  }
  for (const [id, { query }] of model) await open(await site.connect({ query }), query, id)
  for (const page of site.pages) {
    page.unload()
    killed.add(page)
  }
  await flush()
  const restarted = await site.connect({ query: '?c' })
  for (const id of agents.stored.keys()) await open(restarted, '?c', id)
  expect(agents.violations).toEqual([])
}

test.each(SETUPS)(
  'agents have the sessions open that the bridge knows, in version $version over $transport',
  async (setup) => {
    fakeClock()
    await fc.assert(
      fc.asyncProperty(fc.array(STEP, { maxLength: 50, size: 'max' }), async (steps) => {
        const agents = new StoringAgents(setup.version)
        const site = new Deployment(setup, { connectAgent: agents.connect, agentGraceMs: GRACE_MS })
        await run(site, agents, steps).finally(() => site.close())
      }),
      { numRuns: Number(process.env.FC_NUM_RUNS ?? 25) },
    )
  },
  120_000,
)
