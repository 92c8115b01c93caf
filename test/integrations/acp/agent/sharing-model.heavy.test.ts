import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import type { MockAgent } from '../../../support/acp/agent.ts'
import { scene } from '../../../support/acp/bridge.ts'
import { Tab } from '../../../support/acp/tab.ts'
import { PROPERTY_TIMEOUT, runs } from '../../../support/runs.ts'
import { settle, until } from '../../../support/until.ts'

const PAGE_STEPS = [
  'load',
  'prompt',
  'cancel',
  'disconnect',
  'reconnect',
  'reload',
  'leave',
  'allow',
  'refuse',
] as const
const AGENT_STEPS = ['stream', 'request', 'finish', 'wait'] as const

/** What one of three pages does next, or the agent. */
type Step = readonly [(typeof PAGE_STEPS)[number], number] | readonly [(typeof AGENT_STEPS)[number]]

const step: fc.Arbitrary<Step> = fc.oneof(
  fc.tuple(fc.constantFrom(...PAGE_STEPS), fc.nat(2)),
  fc.tuple(fc.constantFrom(...AGENT_STEPS)),
)

/** A page of the user, and what it has asked for. */
interface Page {
  readonly tab: Tab
  /** The request that loads the session. */
  load?: string
  /** The texts of its prompts, by the id of the request. */
  readonly prompts: Map<string, string>
}

/** Three pages of one user in one session, and what the agent has received and sent. */
class World {
  readonly #scene = scene({ authorize: () => 'ada' })
  readonly #pages: Page[] = []
  #session = ''
  /** The conversation as the agent knows it, with prompts in brackets. */
  readonly #conversation: string[] = []
  #received = 0
  #finished = 0
  #count = 0
  readonly #requests: string[] = []
  readonly #replies: { request: unknown; page: Page; isResult: boolean }[] = []

  get #agent(): MockAgent {
    return this.#scene.agents[0] as MockAgent
  }

  async begin(): Promise<void> {
    const tab = await Tab.withNewSession(this.#scene)
    this.#session = tab.session
    this.#pages.push({ tab, prompts: new Map() }, await this.#newPage(), await this.#newPage())
  }

  async #newPage(): Promise<Page> {
    return { tab: await Tab.open(this.#scene), prompts: new Map() }
  }

  async take([what, n = 0]: Step): Promise<void> {
    this.#listen()
    const isRunning = this.#received > this.#finished
    if (what === 'wait') await settle(1)
    else if (what === 'stream' && isRunning) this.#stream(`a${++this.#count}`)
    else if (what === 'request' && isRunning) {
      this.#requests.push(`q${++this.#count}`)
      this.#agent.requestPermission(this.#session, `q${this.#count}`)
    } else if (what === 'finish') this.#finish()
    else await this.#act(this.#pages[n] as Page, what, n)
  }

  async #act(page: Page, what: Step[0], n: number): Promise<void> {
    const { tab, prompts } = page
    if (what === 'reload') tab.vanish()
    if (what === 'leave') await tab.connection.close()
    if (what === 'reload' || what === 'leave') {
      this.#pages[n] = await this.#newPage()
      return
    }
    if (what === 'load' && !tab.session) page.load = await tab.load(this.#session)
    const isIn = tab.session && (!page.load || tab.responseTo(page.load))
    const isBusy = [...prompts.keys()].some((id) => !tab.responseTo(id))
    if (!isIn) return
    if (what === 'prompt' && !isBusy) {
      const text = `p${++this.#count}`
      prompts.set(await tab.prompt(text), text)
    }
    if (what === 'cancel') await tab.cancel()
    if (what === 'disconnect') tab.disconnect()
    if (what === 'reconnect' && tab.isDisconnected) await tab.reconnect()
    const request = tab.pendingRequests.at(-1)
    if (!request || (what !== 'allow' && what !== 'refuse')) return
    this.#replies.push({ request, page, isResult: what === 'allow' })
    await tab.respond(request, what === 'allow' ? 'yes' : undefined)
  }

  /** Notes the prompts that have reached the agent. There is never more than one turn. */
  #listen(): void {
    const prompts = this.#agent.of('session/prompt')
    for (const { params } of prompts.slice(this.#received))
      this.#conversation.push(`[${params.prompt[0].text}]`)
    this.#received = prompts.length
    expect(this.#received - this.#finished, 'turns at once').toBeLessThan(2)
  }

  #stream(text: string): void {
    this.#conversation.push(text)
    this.#agent.chunk(this.#session, text)
  }

  #finish(): void {
    this.#listen()
    for (const { id } of this.#agent.of('session/prompt').slice(this.#finished)) {
      this.#finished++
      this.#agent.respond({ id }, { stopReason: 'end_turn' })
    }
  }

  /** Every page is there, and every turn comes to its end. */
  async end(): Promise<void> {
    for (const page of this.#pages) {
      if (!page.tab.session) page.load = await page.tab.load(this.#session)
      else if (page.tab.isDisconnected) await page.tab.reconnect()
    }
    const isSettled = ({ tab, load, prompts }: Page) =>
      [...(load ? [load] : []), ...prompts.keys()].every((id) => tab.responseTo(id))
    await until(() => {
      this.#finish()
      return this.#received === this.#finished && this.#pages.every(isSettled)
    }, 'every response')
    this.#stream('the end')
    await until(() => this.#pages.every(({ tab }) => tab.text.endsWith('the end')), 'the last update')
  }

  check(): void {
    expect(this.#agent.of('initialize')).toHaveLength(1)
    expect(this.#agent.of('session/load')).toEqual([])
    for (const page of this.#pages) this.#checkPage(page)
    for (const request of this.#requests) this.#checkRequest(request)
  }

  #checkPage({ tab, prompts }: Page): void {
    // What the page has sent itself does not come back to it.
    const own = new Set([...prompts.values()].map((text) => `[${text}]`))
    expect(tab.text).toBe(this.#conversation.filter((text) => !own.has(text)).join(''))
    expect(tab.turns.at(-1)).not.toBe('running')
    for (const [id, text] of prompts) {
      const wasReceived = this.#conversation.includes(`[${text}]`)
      expect(tab.responseTo(id)).toMatchObject({
        result: { stopReason: wasReceived ? 'end_turn' : 'cancelled' },
      })
    }
  }

  #checkRequest(request: string): void {
    const responses = this.#agent.of(request)
    const replies = this.#replies.filter((reply) => reply.request === request)
    expect(responses.length, request).toBeLessThan(2)
    if (replies.length > 0 && replies.every(({ isResult }) => isResult)) expect(responses).toHaveLength(1)
    for (const page of this.#pages) {
      // A page that has responded knows that the request is settled.
      if (replies.some((reply) => reply.page === page)) continue
      expect(page.tab.pendingRequests.includes(request), request).toBe(responses.length === 0)
    }
  }
}

describe('three pages of one user', () => {
  it('see one conversation, run one turn at a time, and settle each request once, whatever they do', {
    timeout: PROPERTY_TIMEOUT,
  }, async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 40 }), async (steps) => {
        const world = new World()
        await world.begin()
        for (const one of steps) await world.take(one)
        await world.end()
        world.check()
      }),
      runs(40),
    )
  })
})
