/** Two attached clients go through random prompts, stops, approvals, cuts, gaps and reloads. */

import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Message } from '../../../support/acp/agent.ts'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { PROPERTY_TIMEOUT, runs } from '../../../support/runs.ts'
import { Deployment, flush, SETUPS, type Setup } from '../support/deployment.ts'
import { SESSION } from '../support/model-agent.ts'
import { type Outcome, Tab } from '../support/tab.ts'

const RING_SIZE = 16

const ACTIONS = ['prompt', 'prompt', 'stop', 'approve', 'approve', 'cut', 'return', 'reload'] as const
const EVENTS = ['say', 'say', 'say more than the ring holds', 'ask', 'ask', 'finish', 'wait'] as const

const steps = fc.array(
  fc.record({ do: fc.constantFrom(...ACTIONS, ...EVENTS), tab: fc.nat(1), isAwaited: fc.boolean() }),
  { maxLength: 40, size: 'max' },
)
type Step = typeof steps extends fc.Arbitrary<(infer One)[]> ? One : never

class Run {
  readonly site: Deployment
  readonly tabs: Tab[] = []
  readonly #setup: Setup
  readonly #prompts = new Map<string, Outcome>()
  /** The request of each tool call, and how many messages the agent had received by then. */
  readonly #requests = new Map<string, { id: string; at: number }>()
  /** The tool calls that a user has approved in a dialog that was not stopped. */
  readonly #approved = new Set<string>()
  readonly #stoppedDialogs = new WeakSet<object>()
  /** The cancels that ended a turn. A later one spares a request that has outlived its turn, as that of a background job. */
  readonly #stops = new Set<Message>()
  /** Each text that any view has shown. */
  readonly #shown: string[][] = []
  #serial = 0

  constructor(setup: Setup) {
    this.#setup = setup
    this.site = new Deployment(setup, { ringSize: RING_SIZE })
    const { agent } = this.site
    agent.intercept = (message) => {
      if (message.method === 'session/cancel' && agent.isWorking) this.#stops.add(message)
      return false
    }
  }

  async check(plan: readonly Step[]): Promise<void> {
    for (const sessionId of [undefined, SESSION]) {
      this.tabs.push(this.#attach({ sessionId }))
      await passWithTurns(100)
    }
    for (const step of plan) {
      await this.#perform(step)
      // Otherwise, the next step races with this one.
      if (step.isAwaited) await flush()
    }
    await this.#recover()
    this.#checkViews()
    this.#checkPrompts()
    this.#checkApprovals()
  }

  #attach(options: ConstructorParameters<typeof Tab>[2]): Tab {
    const tab = new Tab(this.site, this.#setup, options)
    this.#shown.push(tab.texts)
    return tab
  }

  async #perform(step: Step): Promise<void> {
    const { agent } = this.site
    const tab = this.tabs[step.tab] as Tab
    const name = `${++this.#serial}`
    if (step.do === 'prompt') this.#prompts.set(`p${name}`, tab.prompt(`p${name}`))
    else if (step.do === 'stop') {
      for (const dialog of tab.dialogs) this.#stoppedDialogs.add(dialog)
      tab.session.stop()
    } else if (step.do === 'approve') {
      for (const dialog of tab.dialogs) {
        if (!this.#stoppedDialogs.has(dialog)) this.#approved.add(dialog.toolCallId)
        dialog.approve()
      }
    } else if (step.do === 'cut') tab.network.goOffline()
    else if (step.do === 'return') {
      tab.network.goOnline()
      await passWithTurns(200)
    } else if (step.do === 'reload') this.#reload(step.tab)
    else if (step.do === 'wait') await passWithTurns(2000)
    else if (!agent.isWorking) return
    else if (step.do === 'ask')
      this.#requests.set(name, {
        id: agent.requestPermission({ toolCallId: name }),
        at: agent.received.length,
      })
    else if (step.do === 'finish') agent.finish()
    else for (let n = 0; n < (step.do === 'say' ? 1 : 2 * RING_SIZE); n++) agent.say(`${name}.${n} `)
  }

  #reload(index: number): void {
    const tab = this.tabs[index] as Tab
    tab.unload()
    this.tabs[index] = this.#attach({ sessionId: SESSION, storage: tab.storage })
  }

  async #recover(): Promise<void> {
    for (const { network } of this.tabs) network.goOnline()
    await passWithTurns(100)
    // A stream does not retry its first connection.
    for (const [index, { state, states }] of this.tabs.entries())
      if (state.status === 'closed' && !states.some(({ status }) => status === 'live')) this.#reload(index)
    for (let quiet = 0; quiet < 4; quiet++) {
      await passWithTurns(1000)
      if (!this.site.agent.isWorking) continue
      this.site.agent.finish()
      quiet = 0
    }
  }

  #checkViews(): void {
    const history = this.site.agent.view.text(SESSION)
    for (const { text, state } of this.tabs) {
      expect({ text, ...state }).toMatchObject({
        text: history,
        status: 'live',
        isReconnecting: false,
        isIncomplete: false,
      })
      expect(state.turn.state).not.toBe('running')
    }
    for (const text of this.#shown.flat())
      expect(history.slice(0, text.length), 'no view has a hole').toBe(text)
  }

  #checkPrompts(): void {
    const received = this.site.agent
      .calls('session/prompt')
      .map(({ params }: Message) => params.prompt[0].text)
    expect(received, 'no prompt runs twice').toEqual([...new Set(received)])
    for (const [text, { result, text: view }] of this.#prompts) {
      expect(result, `${text} settles`).toBeDefined()
      // A reload leaves the outcome open.
      if (result === 'rejected: closed') continue
      const isRejected = result?.startsWith('rejected')
      expect(received.includes(text), `${text} is ${result}`).toBe(!isRejected)
      if (!isRejected) expect(view).toContain(`[${text}]`)
    }
  }

  #checkApprovals(): void {
    const { agent } = this.site
    for (const [toolCallId, { id, at }] of this.#requests) {
      const responses = agent.responsesTo(id)
      expect(responses.length).toBeLessThan(2)
      if (responses[0]?.result?.outcome.outcome !== 'selected') continue
      expect(this.#approved, 'only a dialog that was not stopped approves').toContain(toolCallId)
      const before = agent.received.slice(at, agent.received.indexOf(responses[0]))
      expect(
        before.filter((message) => this.#stops.has(message)),
        'no approval follows a stop',
      ).toEqual([])
    }
  }
}

test.each(SETUPS)(
  "in version $version over $transport, each view is the agent's history, no prompt runs twice, and a Stop approves nothing",
  (setup) => {
    fakeClock()
    return fc.assert(
      fc.asyncProperty(steps, async (plan) => {
        const run = new Run(setup)
        try {
          await run.check(plan)
        } finally {
          for (const tab of run.tabs) tab.unload()
          await run.site.close()
        }
      }),
      runs(40),
    )
  },
  PROPERTY_TIMEOUT,
)
