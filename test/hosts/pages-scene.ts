/** A server on which nothing happens until a test allows it, and a record of every state that its page renders. */

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Page } from 'playwright-core'
import { EventBus } from '../../src/index.ts'
import { serveChannels } from '../../src/server/node/index.ts'
import { until, within } from '../support/until.ts'

export type Step = 'read' | 'respond' | 'fail' | 'subscribe' | 'commit' | 'deliver'

interface Render {
  readonly kind: 'render'
  readonly project: string
  readonly version: number | undefined
  readonly isLive: boolean
}

type Entry =
  | Render
  | { readonly kind: 'request' | 'response'; readonly project: string }
  | { readonly kind: 'received'; readonly text: string }

interface Query {
  readonly res: ServerResponse
  version?: number
}

let scenes = 0

/** One project, whose data is the number of its changes. Other projects never change, and are served without gates. */
export class Scene {
  readonly project = `project-${++scenes}`
  readonly other = `other-${scenes}`
  readonly steps: Step[] = []
  /** Each time that the page claimed to be live without a change that it had to know. */
  readonly faults: string[] = []
  version = 0
  requests = 0
  shown: Render | undefined

  readonly #page: Page
  readonly #bus: EventBus
  readonly #otherBus = new EventBus()
  readonly #queries: Query[] = []
  #responses = 0
  #answered = 0
  #received = ''
  #isOtherLive = false
  /** Only a change whose event is on its way through an open subscription is above this version. */
  #required = 0
  #waiting: { res: ServerResponse; serve: () => void } | undefined
  #stream: ServerResponse | undefined
  #isHolding = false

  constructor(page: Page, ringSize: number) {
    this.#page = page
    this.#bus = new EventBus({ ringSize })
  }

  handle(req: IncomingMessage, res: ServerResponse): void {
    const url = decodeURIComponent(`${req.url}`)
    const resolve = (name: string) => ({ bus: name === this.project ? this.#bus : this.#otherBus })
    const serve = () => void serveChannels(resolve, req, res, { retryMs: 1 })
    if (url === `/versions/${this.project}`) this.#queries.push({ res })
    else if (url.startsWith('/versions/')) res.end('{"version":0}')
    else if (url.includes(`"${this.project}"`)) this.#waiting = { res, serve }
    else serve()
  }

  /** What can happen next, apart from a commit. */
  get possibleSteps(): Step[] {
    const steps: Step[] = []
    if (this.#queries.some(({ version }) => version === undefined)) steps.push('read')
    if (this.#queries.some(({ version }) => version !== undefined)) steps.push('respond')
    if (this.#waiting) steps.push('subscribe')
    if (this.#isHolding) steps.push('deliver')
    return steps
  }

  async take(step: Step): Promise<void> {
    this.steps.push(step)
    if (step === 'read') this.#read()
    else if (step === 'commit') this.commit(1)
    else if (step === 'subscribe') await this.#subscribe()
    else if (step === 'deliver') await this.#deliver()
    else await this.#respond(step === 'fail')
    this.#check()
  }

  /** Takes steps until none is left. */
  async finish(): Promise<void> {
    for (let [step] = this.possibleSteps; step; [step] = this.possibleSteps) await this.take(step)
  }

  /** Changes the data and publishes at once, as a transaction does. The events stay in the socket until `deliver`. */
  commit(changes: number): void {
    if (this.#stream && !this.#isHolding) {
      this.#stream.socket?.cork()
      this.#isHolding = true
    }
    for (let n = 0; n < changes; n++)
      this.#bus.publish({ type: 'changed', data: { version: ++this.version } })
    if (!this.#stream) this.#required = this.version
  }

  /** Renders one component for each project, and waits until the page has asked for what they need. */
  async show(projects: string[], keySuffix = ''): Promise<void> {
    this.#stream = undefined
    this.#waiting = undefined
    this.shown = undefined
    this.#isOtherLive = false
    await this.run(`show(${JSON.stringify(projects)}, '${keySuffix}')`)
    if (projects.includes(this.project)) await until(() => this.#waiting !== undefined)
    else if (projects.includes(this.other)) await this.#observe(() => this.#isOtherLive)
  }

  async disconnect(): Promise<void> {
    this.#stream?.destroy()
    this.#stream = undefined
    await until(() => this.#waiting !== undefined)
    await this.#observe()
  }

  async run(script: string): Promise<void> {
    await this.#page.evaluate(script)
    await this.#observe()
  }

  close(): void {
    for (const { res } of this.#queries) res.destroy()
    this.#waiting?.res.destroy()
    this.#stream?.destroy()
  }

  #read(): void {
    const query = this.#queries.find(({ version }) => version === undefined) as Query
    query.version = this.version
  }

  /** Of several requests, the newest responds first, so that an older one could overwrite it. */
  async #respond(fails: boolean): Promise<void> {
    const query = this.#queries.filter(({ version }) => version !== undefined).at(-1) as Query
    this.#queries.splice(this.#queries.indexOf(query), 1)
    this.#answered++
    if (fails) query.res.writeHead(500).end()
    else query.res.end(JSON.stringify({ version: query.version }))
    await this.#observe(() => this.#responses === this.#answered)
  }

  async #subscribe(): Promise<void> {
    const waiting = this.#waiting
    const resumes = decodeURIComponent(`${waiting?.res.req.url}`).includes(this.#bus.epoch)
    this.#waiting = undefined
    this.#received = ''
    this.#stream = waiting?.res
    waiting?.serve()
    await this.#observe(() => this.#received.includes(resumes ? 'replay_complete' : this.#bus.epoch))
  }

  async #deliver(): Promise<void> {
    this.#isHolding = false
    this.#stream?.socket?.uncork()
    await this.#observe(() => this.#required === this.version)
  }

  /** Reads the page's log until the condition holds, the page is idle, and its requests have arrived here. */
  async #observe(condition = () => true): Promise<void> {
    const read = async () => {
      do for (const entry of await this.#page.evaluate<Entry[]>('takeLog()')) this.#record(entry)
      while (!condition() && !this.#page.isClosed())
    }
    await within(read(), `${condition} after ${this.steps}`)
    await until(() => this.#queries.length === this.requests - this.#answered)
  }

  #record(entry: Entry): void {
    if (entry.kind === 'received') {
      this.#received += entry.text
      const versions = [...this.#received.matchAll(/"version":(\d+)\}/g)].map((match) => Number(match[1]))
      this.#required = Math.max(this.#required, ...versions)
    } else if (entry.project !== this.project) this.#isOtherLive ||= entry.kind === 'render' && entry.isLive
    else if (entry.kind === 'render') {
      this.shown = entry
      this.#check()
    } else if (entry.kind === 'request') this.requests++
    else this.#responses++
  }

  #check(): void {
    const { isLive, version = -1 } = this.shown ?? {}
    if (isLive && version < this.#required) {
      this.faults.push(`version ${version} of ${this.#required} is live after ${this.steps.join(', ')}`)
    }
  }
}
