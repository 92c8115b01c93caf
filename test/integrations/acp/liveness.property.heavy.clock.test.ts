/* Outages around the deadlines of a bridge and its clients, which keep all of their default timers. */

import * as fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Message } from '../../support/acp/agent.ts'
import { reset } from '../../support/acp/client.ts'
import { passWithTurns } from '../../support/clock.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { Deployment, flush, SETUPS, type Setup } from './support/deployment.ts'
import { textBlock } from './support/model-agent.ts'
import { isSessionStream } from './support/network.ts'
import type { Page } from './support/page.ts'
import { openWith } from './support/scenes.ts'
import { StoringAgents } from './support/storing-agents.ts'

/** In seconds: a request's timeout, the longest retry delay, the last retries within the grace period, its end, and the agent's. */
const DEADLINES = [10, 30, 45, 52, 60, 600]
const HEALING_SECONDS = 400
const CLIENT = { ignoresResync: true, stream: { retryMs: undefined, maxRetryMs: undefined } }

const aroundDeadline = fc
  .tuple(fc.constantFrom(...DEADLINES), fc.integer({ min: -5, max: 5 }))
  .map(([deadline, offset]) => deadline + offset)

const plans = fc.record({
  /** The outages begin at second 1. */
  outages: fc.array(fc.record({ seconds: aroundDeadline, hitsOnlySessionStreams: fc.boolean() }), {
    minLength: 3,
    maxLength: 3,
  }),
  requests: fc.array(
    fc.record({
      at: fc.oneof(fc.constant(0), aroundDeadline, fc.integer({ min: 60, max: 80 })),
      client: fc.nat(2),
      session: fc.nat(1),
      kind: fc.constantFrom('prompt', 'prompt that asks', 'extension'),
      seconds: fc.constantFrom(0, 20, 70),
      /** The user presses Stop this many seconds after the work, and ignores its dialog. */
      stopsAfter: fc.constantFrom(undefined, undefined, 1, 8),
    }),
    { minLength: 4, maxLength: 10 },
  ),
  /** What happens to the successive HTTP requests that no outage stops. */
  faults: fc.array(
    fc.record({
      kind: fc.constantFrom(
        'none',
        'none',
        'lost',
        'late',
        'response lost',
        'response late',
        'late after a reset',
      ),
      ms: fc.constantFrom(300, 3000, 12_000),
    }),
    { maxLength: 40, size: 'max' },
  ),
  jitterSeed: fc.integer({ min: 1, max: 2 ** 30 }),
})

type Plan = typeof plans extends fc.Arbitrary<infer Value> ? Value : never

async function carry(arrive: () => Promise<Response>, fault?: Plan['faults'][number]): Promise<Response> {
  const delay = () => new Promise((resolve) => setTimeout(resolve, fault?.ms))
  const arriveUnheard = async () => (await arrive()).body?.cancel()
  switch (fault?.kind) {
    case 'lost':
      return reset()
    case 'late':
      return delay().then(arrive)
    case 'response lost':
      return arriveUnheard().then(reset)
    case 'response late':
      return arrive().finally(delay)
    case 'late after a reset':
      void delay().then(arriveUnheard)
      return reset()
    default:
      return arrive()
  }
}

/** Agents that number each session's chunks, and whose work lasts as long as its request says. */
function numberingAgents({ version }: Setup) {
  const agents = new StoringAgents(version)
  const ran: string[] = []
  const counts = new Map<string, number>()
  const onResponse = new Map<string, () => void>()
  /** The session of each permission request. */
  const askedIn = new Map<string, string>()
  /** The turns that were waiting for a permission when a Stop arrived. They keep waiting for its response. */
  const stopped = new Set<string>()
  agents.intercept = ({ id, method, params }, proceed, { open, send, signal }) => {
    if (!method) return onResponse.get(id)?.()
    if (method === 'session/cancel') {
      for (const name of [...onResponse.keys()].filter((name) => askedIn.get(name) === params.sessionId)) {
        stopped.add(name)
        if (version === 2) send({ method: '$/cancel_request', params: { requestId: name } })
      }
      return undefined
    }
    if (!params?._meta?.name) return proceed()
    const { sessionId } = params
    const { name, kind, seconds } = params._meta
    if (!open.has(sessionId)) return send({ id, error: { code: -32603, message: 'Session not found' } })
    ran.push(name)
    if (kind === 'extension') return setTimeout(() => send({ id, result: {} }), 1000 * seconds)
    const update = (update: object) =>
      open.has(sessionId) && send({ method: 'session/update', params: { sessionId, update } })
    function say(): void {
      counts.set(sessionId, (counts.get(sessionId) ?? 0) + 1)
      update({
        sessionUpdate: 'agent_message_chunk',
        messageId: name,
        content: textBlock(`${counts.get(sessionId)}`),
      })
    }
    function finish(): void {
      onResponse.delete(name)
      say()
      if (version === 1) send({ id, result: { stopReason: 'end_turn' } })
      else update({ sessionUpdate: 'state_update', state: 'idle' })
    }
    function ask(): void {
      onResponse.set(name, finish)
      askedIn.set(name, sessionId)
      signal.addEventListener('abort', () => onResponse.delete(name))
      send({ id: name, method: 'session/request_permission', params: { sessionId } })
    }
    if (version === 2) {
      send({ id, result: {} })
      update({ sessionUpdate: 'state_update', state: 'running' })
    }
    say()
    return setTimeout(() => signal.aborted || (kind === 'prompt' ? finish() : ask()), 1000 * seconds)
  }
  return { connectAgent: agents.connect, ran, counts, stopped, unanswered: onResponse }
}

/** Returns the number of the last chunk, and throws if one is missing or repeated without a notice. */
function lastChunk(received: Message[], sessionId: string): number | undefined {
  let last: number | undefined = 0
  for (const { method, params } of received.filter(({ params }) => params?.sessionId === sessionId)) {
    if (/state_resync_required|history/.test(method)) last = undefined
    if (params.update?.sessionUpdate !== 'agent_message_chunk') continue
    const number = Number(params.update.content.text)
    if (last !== undefined) expect(number, `the chunk after ${last} in ${sessionId}`).toBe(last + 1)
    last = number
  }
  return last
}

async function check(
  site: Deployment,
  agents: ReturnType<typeof numberingAgents>,
  plan: Plan,
): Promise<void> {
  const editor = await site.create({
    ...CLIENT,
    query: '?editor',
    clientCapabilities: { fs: { readTextFile: true } },
  })
  await editor.create()
  const tab = await site.create(CLIENT)
  await tab.create()
  const phone = await site.connect(CLIENT)
  const sessionsOf = (page: Page) => (page === editor ? ['s0', 's1'] : ['s2', 's3'])
  for (const sessionId of sessionsOf(phone)) await openWith(phone, { sessionId })
  await flush()

  const { pages } = site
  const unsettled = new Set<string>()
  function request(page: Page, sessionId: unknown, work: { name: string; kind: string; seconds: number }) {
    const method = work.kind === 'extension' ? '_work' : 'session/prompt'
    unsettled.add(work.name)
    return page
      .request(method, { sessionId, prompt: [], _meta: work })
      .finally(() => unsettled.delete(work.name))
  }
  const ignored = new Set<string>()
  async function pass(seconds: number): Promise<void> {
    await passWithTurns(1000 * seconds)
    for (const page of pages) {
      for (const dialog of page.pendingRequests.splice(0)) {
        if (ignored.has(dialog.id) || agents.stopped.has(dialog.id)) page.pendingRequests.push(dialog)
        else page.send({ id: dialog.id, result: { outcome: { outcome: 'selected', optionId: 'yes' } } })
      }
    }
  }

  const faults = [...plan.faults]
  let second = 0
  for (const [index, { seconds, hitsOnlySessionStreams }] of plan.outages.entries()) {
    const { network } = pages[index] as Page
    network.carry = (arrive) => carry(arrive, second > 0 ? faults.shift() : undefined)
    network.drops = (init) => second > 0 && second < seconds && isSessionStream(init)
    setTimeout(() => network.goOffline(), 1001)
    setTimeout(() => network.goOnline(), hitsOnlySessionStreams ? 1002 : 1000 * seconds)
  }
  const moments = [...plan.outages.map(({ seconds }) => seconds), ...plan.requests.map(({ at }) => at)]
  while (second < Math.max(...moments) + 40) {
    for (const [index, { at, client, session, stopsAfter, ...work }] of plan.requests.entries()) {
      const page = pages[client] as Page
      if (at !== second) continue
      const [sessionId, name] = [sessionsOf(page)[session], `request ${index}`]
      void request(page, sessionId, { ...work, name })
      if (stopsAfter === undefined) continue
      ignored.add(name)
      setTimeout(
        () => page.send({ method: 'session/cancel', params: { sessionId } }),
        1000 * (work.seconds + stopsAfter),
      )
    }
    const step = moments.some((moment) => Math.abs(moment - second) < 40) ? 1 : 20
    await pass(step)
    second += step
  }
  faults.length = 0
  // A Stop may have been dropped, or have come before its turn's request.
  ignored.clear()
  for (let waited = 0; waited < HEALING_SECONDS; waited += 10) await pass(10)
  expect([...unsettled, ...agents.unanswered.keys()]).toEqual([])
  expect(pages.flatMap((page) => page.pendingRequests)).toEqual([])

  for (const [index, page] of pages.entries()) {
    for (const sessionId of sessionsOf(page)) {
      const response = request(page, sessionId, {
        name: `last ${index} ${sessionId}`,
        kind: 'prompt',
        seconds: 0,
      })
      await pass(1)
      expect(await Promise.race([response, 'pending'])).toHaveProperty('result')
      expect(lastChunk(page.received, sessionId)).toBe(agents.counts.get(sessionId))
    }
    expect(page.errors).toEqual([])
  }
  expect(agents.ran).toEqual([...new Set(agents.ran)])
}

test.each(SETUPS)(
  'once the network heals, every request settles, none has run twice, a stopped turn leaves no dialog, and no gap is silent, in version $version over $transport',
  async (setup) => {
    fakeClock()
    const random = vi.spyOn(Math, 'random')
    onTestFinished(() => random.mockRestore())
    const property = fc.asyncProperty(plans, async (plan) => {
      let state = plan.jitterSeed
      random.mockImplementation(() => {
        state = (state * 48_271) % (2 ** 31 - 1)
        return state / 2 ** 31
      })
      const agents = numberingAgents(setup)
      const site = new Deployment(setup, { connectAgent: agents.connectAgent })
      try {
        await check(site, agents, plan)
      } finally {
        await site.close()
        vi.clearAllTimers()
      }
    })
    await fc.assert(property, { ...runs(setup.transport === 'HTTP' ? 25 : 5), endOnFailure: true })
  },
  PROPERTY_TIMEOUT,
)
