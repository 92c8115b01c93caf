import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import type { Message } from '../../support/acp/agent.ts'
import { passWithTurns } from '../../support/clock.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'
import { Deployment, type DeploymentOptions, flush, TRANSPORTS } from './support/deployment.ts'
import { SESSION, textBlock } from './support/model-agent.ts'
import type { Page, PageOptions, Transport } from './support/page.ts'
import { invalidMessages } from './support/schema.ts'
import { updateRuns } from './support/updates.ts'
import type { Version } from './support/view.ts'

const SESSION_GRACE_MS = 3000
/** Each session is the parent of the next. */
const FAMILY = [SESSION, 'child', 'grandchild', 'great-grandchild']

type Step = { isAwaited: boolean } & (
  | { do: 'update'; depth: number; updates: Message[] }
  | { do: 'write a lot' | 'finish' | 'request permission' }
  | { do: 'ask about a call'; isAnnounced: boolean; isAllowed: boolean }
  | { do: 'wait'; ms: number }
  | { do: 'join'; transport: Transport; credit: number }
  | { do: 'reload' | 'throttle'; page: number; credit: number }
  | { do: 'prompt' | 'prompt twice' | 'disconnect' | 'reconnect' | 'reopen' | 'respond'; page: number }
)

function steps(version: Version): fc.Arbitrary<Step[]> {
  const page = fc.nat(3)
  const credit = fc.constantFrom(Infinity, 0, 1, 3)
  const step = (weight: number, names: Step['do'][], fields: object = {}) => ({
    weight,
    arbitrary: fc.record({
      do: fc.constantFrom(...names),
      ...fields,
      isAwaited: fc.boolean(),
    }) as fc.Arbitrary<Step>,
  })
  const any = fc.oneof(
    step(12, ['update'], { depth: fc.constantFrom(0, 0, 0, 0, 1, 2), updates: updateRuns(version) }),
    step(3, ['write a lot', 'finish', 'request permission']),
    step(3, ['ask about a call'], { isAnnounced: fc.boolean(), isAllowed: fc.boolean() }),
    step(2, ['wait'], { ms: fc.constantFrom(300, 1500, 2 * SESSION_GRACE_MS) }),
    step(2, ['join'], { transport: fc.constantFrom(...TRANSPORTS), credit }),
    step(3, ['reload', 'throttle'], { page, credit }),
    step(8, ['prompt', 'prompt twice', 'disconnect', 'reconnect', 'reopen', 'respond'], { page }),
  )
  return fc.array(any, { maxLength: 30, size: 'max' })
}

class Run {
  readonly #site: Deployment
  readonly #version: Version
  readonly #isTranscriptComplete: boolean
  /** The pages that steps disturb. */
  readonly #pages: Page[] = []
  #announced = 0
  #serial = 0

  constructor(site: Deployment, version: Version, isTranscriptComplete: boolean) {
    this.#isTranscriptComplete = isTranscriptComplete
    this.#site = site
    this.#version = version
  }

  async check(plan: Step[]): Promise<void> {
    const site = this.#site
    const witness = await site.create()
    this.#pages.push(await site.join())
    for (const step of plan) {
      await this.#perform(step)
      // Otherwise, the next step races with this one.
      if (step.isAwaited) await flush()
    }
    await this.#recover()
    // Only an idle agent can supply the history.
    if (!this.#isTranscriptComplete) await this.#finishAll()
    const latecomer = await site.join()
    this.#pages.push(latecomer)
    await passWithTurns(1000)

    expect(witness.view.snapshot(), 'the page that never disconnected').toEqual(site.agent.view.snapshot())
    for (const [index, page] of this.#pages.entries()) {
      expect(page.errors, `page ${index}`).toEqual([])
      expect(page.view.snapshot(), `page ${index}`).toEqual(witness.view.snapshot())
      expect(page.pendingRequests, `page ${index}`).toHaveLength(witness.pendingRequests.length)
      expect(page.isWorking, `page ${index}`).toBe(witness.isWorking)
    }
    // Compiling the schemas costs as much as a short run.
    if (process.env.FC_NUM_RUNS) expect(invalidMessages(latecomer)).toEqual([])
    expect(site.agent.signals).toHaveLength(1)
  }

  async #perform(step: Step): Promise<void> {
    const index = 'page' in step ? step.page % this.#pages.length : 0
    const page = this.#pages[index] as Page
    switch (step.do) {
      case 'update':
        for (const update of step.updates) await this.#update(update, step.depth)
        break
      case 'write a lot':
        // More than either transport buffers, so that a throttled page is still reading when later updates arrive.
        for (let n = 0; n < 12; n++) {
          const content = [{ type: 'content', content: textBlock('x'.repeat(10_000)) }]
          await this.#update(
            { sessionUpdate: 'tool_call_update', toolCallId: `output ${this.#serial++}`, content },
            0,
          )
        }
        break
      case 'finish':
        this.#site.agent.finish()
        break
      case 'request permission':
        return this.#act(() => this.#site.agent.requestPermission())
      case 'ask about a call':
        return this.#askAboutCall(step.isAnnounced, step.isAllowed)
      case 'respond':
        if (page.pendingRequests.length > 0) page.select('yes')
        break
      case 'wait':
        return passWithTurns(step.ms)
      case 'join':
        this.#pages.push(await this.#open({ transport: step.transport }, step.credit))
        break
      case 'reload':
        page.unload()
        this.#pages[index] = await this.#open(page.options, step.credit)
        break
      case 'throttle':
        return page.network.throttle(step.credit)
      case 'disconnect':
        return page.network.goOffline()
      case 'reconnect':
        page.network.goOnline()
        return passWithTurns(300)
      case 'reopen':
        void page.open()
        break
      case 'prompt':
        return this.#prompt(page)
      case 'prompt twice':
        await this.#prompt(page)
        return this.#prompt(page)
    }
  }

  /** Only the request names the command, as with Qwen. Codex does not announce the call either. */
  async #askAboutCall(isAnnounced: boolean, isAllowed: boolean): Promise<void> {
    const { agent, pages } = this.#site
    const toolCallId = `asked ${this.#serial++}`
    const sessionUpdate = this.#version === 1 ? 'tool_call' : 'tool_call_update'
    if (isAnnounced) await this.#update({ sessionUpdate, toolCallId, title: 'Shell' }, 0)
    await this.#act(() => agent.requestPermission({ toolCallId, title: 'ls', rawInput: { command: 'ls' } }))
    await this.#update({ sessionUpdate: 'tool_call_update', toolCallId, status: 'in_progress' }, 0)
    await flush()
    const witness = pages[0] as Page
    while (isAllowed && witness.pendingRequests.length > 0) witness.select('yes')
  }

  async #open(options: Partial<PageOptions>, credit: number): Promise<Page> {
    const page = await this.#site.connect(options)
    page.network.throttle(credit)
    void page.open()
    return page
  }

  #update(update: Message, depth: number): Promise<void> {
    // Beside a snapshot of the content, the bridge takes a repeated version 1 `_meta` for a label, and stores it once.
    const couldRepeat = this.#version === 1 && update.toolCallId && update.content && update._meta
    const sent = couldRepeat ? { ...update, _meta: { ...update._meta, serial: this.#serial++ } } : update
    return this.#act(() => this.#send(sent, depth))
  }

  async #act(action: () => void): Promise<void> {
    // A live update that crosses the bridge's request for the history cannot be told from the replay.
    const { agent } = this.#site
    const isBusy = agent.isWorking || agent.view.session(SESSION).values.state?.background?.length > 0
    const couldCross = !this.#isTranscriptComplete && !isBusy
    if (couldCross) {
      for (const { network } of this.#pages) network.throttle(Infinity)
      await passWithTurns(50)
    }
    action()
    if (couldCross) await flush()
  }

  #send(update: Message, depth: number): void {
    const { agent } = this.#site
    const isSubagent = update.sessionUpdate === 'subagent_update'
    for (; this.#announced < depth + Number(isSubagent); this.#announced++) {
      agent.update(
        { sessionUpdate: 'subagent_update', sessionId: FAMILY[this.#announced + 1] },
        FAMILY[this.#announced],
      )
    }
    if (update.sessionUpdate === 'state_update' && depth === 0) agent.setState(update.state, update)
    else agent.update(isSubagent ? { ...update, sessionId: FAMILY[depth + 1] } : update, FAMILY[depth])
  }

  async #prompt(page: Page): Promise<void> {
    if (this.#version === 2) return void page.prompt('go')
    // A version 1 page places its own prompt, which is the right position only if nothing is in transit.
    this.#site.agent.finish()
    await this.#recover()
    void page.prompt('go')
    await flush()
  }

  async #finishAll(): Promise<void> {
    const idle = { state: 'idle', ...(this.#version === 2 && { background: [] }) }
    for (let depth = this.#announced; depth > 0; depth--) {
      if (this.#version === 2) await this.#update({ sessionUpdate: 'state_update', ...idle }, depth)
      await this.#update({ sessionUpdate: 'subagent_update', state: idle }, depth - 1)
    }
    this.#site.agent.finish('end_turn', idle)
  }

  async #recover(): Promise<void> {
    for (const { network } of this.#pages) {
      network.goOnline()
      network.throttle(Infinity)
    }
    await passWithTurns(2000)
  }
}

const CONDITIONS: [name: string, options: DeploymentOptions][] = [
  ['default limits', {}],
  ['a small ring', { ringSize: 4 }],
  ['a small transcript', { limits: { maxTranscriptBytes: 600 } }],
  ['a small ring and a small transcript', { ringSize: 4, limits: { maxTranscriptBytes: 600 } }],
]

describe.each([1, 2] as const)('version %i', (version) => {
  test.each(CONDITIONS)(
    'every page shows the same as one that never disconnected, with %s',
    async (_, options) => {
      fakeClock()
      const echoes =
        version === 1
          ? fc.constantFrom(undefined, 'whole' as const, 'pieces' as const)
          : fc.constant(undefined)
      const property = fc.asyncProperty(
        fc.constantFrom(...TRANSPORTS),
        echoes,
        steps(version),
        async (transport, echo, plan) => {
          const grace = { sessionGraceMs: SESSION_GRACE_MS, connectionGraceMs: SESSION_GRACE_MS }
          const site = new Deployment({ version, transport }, { echo, ...grace, ...options })
          try {
            await new Run(site, version, !options.limits).check(plan)
          } finally {
            await site.close()
          }
        },
      )
      await fc.assert(property, runs(8))
    },
    PROPERTY_TIMEOUT,
  )
})
