/*
 * Random lives of sessions in two agents of one owner. After each step, the agents have exactly the model's sessions open. The bridge
 * shows which ones it knows by opening them without asking an agent.
 *
 * A killed page stays in its sessions. Yet its user can always open one that has no connected page and no progressing work.
 */

import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { PROPERTY_TIMEOUT, runs } from '../../../support/runs.ts'
import { Deployment, flush, SETUPS } from '../support/deployment.ts'
import { textBlock } from '../support/model-agent.ts'
import type { Page } from '../support/page.ts'
import { openWith, passSeconds } from '../support/scenes.ts'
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
      await passWithTurns(WAIT_MS)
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
      runs(25),
    )
  },
  120_000,
)

const CHATS = ['s0', 's1'] as const
const VISIT = fc.record({
  device: fc.nat(1),
  chat: fc.constantFrom(...CHATS),
  action: fc.constantFrom('wake', 'read', 'say', 'ask'),
  outlastsGrace: fc.boolean(),
})
type Visit = typeof VISIT extends fc.Arbitrary<infer Value> ? Value : never

/** Each device is online only for its visits. A device that wakes is not touched. */
async function visit(site: Deployment, agents: StoringAgents, visits: Visit[]): Promise<void> {
  const devices = [await site.create({ query: '?phone' }), await site.connect({ query: '?laptop' })]
  await devices[0]?.create()
  await flush()
  for (const { network } of devices) network.goOffline()
  const waiting = () => CHATS.filter((id) => agents.waiting.has(id) && agents.holdersOf(id).length > 0)
  for (const { device, chat, action, outlastsGrace } of visits) {
    const page = devices[device] as Page
    const before = waiting()
    if (outlastsGrace) await passWithTurns(21_000)
    page.network.goOnline()
    // A client gives up on connections that keep ending within ten seconds.
    await passSeconds(12)
    expect(waiting(), 'after a reconnect').toEqual(before)
    if (action !== 'wake') {
      const holdsOn =
        agents.keeps === 'a lock' &&
        agents.processes.some(
          ({ query, signal, open, closed }) =>
            !signal.aborted && query !== page.options.query && (open.has(chat) || closed.has(chat)),
        )
      expect(await openWith(page, { sessionId: chat })).toHaveProperty('result')
      await flush()
      if (!holdsOn)
        expect(waiting(), 'after opening a chat').toEqual(
          expect.arrayContaining(before.filter((id) => id !== chat)),
        )
    }
    if (action !== 'wake' && action !== 'read' && !agents.turns.has(chat)) {
      void page.request('session/prompt', { sessionId: chat, prompt: [textBlock('go')] })
      await flush()
      if (action === 'ask') agents.ask(chat)
      else agents.turns.get(chat)?.()
      await flush()
    }
    page.network.goOffline()
    await flush()
    expect(agents.violations).toEqual([])
  }
}

const step = (device: number, chat: Visit['chat'], action: Visit['action']): Visit => ({
  device,
  chat,
  action,
  outlastsGrace: false,
})
const AWAY_AND_BACK = [step(0, 's1', 'ask'), step(1, 's0', 'say'), step(0, 's0', 'say')]
const WAKING = [step(1, 's0', 'ask'), step(0, 's0', 'wake')]

describe.each(SETUPS)('two devices with two chats, in version $version over $transport', (setup) => {
  test.each(['nothing', 'a lock'] as const)(
    "no reconnect ends a turn, and only a lock ends another chat's, if closing leaves %s",
    async (keeps) => {
      fakeClock()
      await fc.assert(
        fc.asyncProperty(fc.array(VISIT, { maxLength: 10, size: 'max' }), async (visits) => {
          const agents = Object.assign(new StoringAgents(setup.version), { keeps })
          const site = new Deployment(setup, {
            connectAgent: agents.connect,
            retryMs: 500,
            sessionGraceMs: 20_000,
            connectionGraceMs: 20_000,
          })
          await visit(site, agents, visits).finally(() => site.close())
        }),
        { ...runs(10), examples: [[AWAY_AND_BACK], [WAKING]] },
      )
    },
    PROPERTY_TIMEOUT,
  )
})
