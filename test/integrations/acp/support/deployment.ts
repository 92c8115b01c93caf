/* A bridge with a model agent, and the pages of one user. */

import * as current from '../../../../src/integrations/acp/index.ts'
import { within } from '../../../support/until.ts'
import { ModelAgent, type ModelAgentOptions } from './model-agent.ts'
import { Network } from './network.ts'
import { type Clients, Page, type PageOptions, type Transport } from './page.ts'
import type { Version } from './view.ts'

export interface Setup {
  transport: Transport
  /** The version that the agent speaks. */
  version: Version
  /** The version that pages offer. Default: `version`. */
  offers?: Version
}

export const TRANSPORTS: Transport[] = ['HTTP', 'WebSocket']
export const setupsOf = (version: Version): Setup[] => TRANSPORTS.map((transport) => ({ version, transport }))
export const SETUPS = [...setupsOf(1), ...setupsOf(2)]

export interface DeploymentOptions extends Partial<current.AcpBridgeOptions>, ModelAgentOptions {
  createBridge?: typeof current.createAcpBridge
  clients?: Clients
  retryMs?: number
}

export class Deployment {
  bridge: current.AcpBridge
  readonly agent: ModelAgent
  /** Every page that was started, including unloaded ones. */
  readonly pages: Page[] = []
  readonly #bridgeOptions: current.AcpBridgeOptions
  readonly #createBridge: typeof current.createAcpBridge
  readonly #pageOptions: PageOptions

  constructor({ transport, version, offers = version }: Setup, options: DeploymentOptions = {}) {
    const {
      echo,
      createBridge = current.createAcpBridge,
      clients = current,
      retryMs = 100,
      ...rest
    } = options
    this.agent = new ModelAgent(version, { echo })
    this.#pageOptions = {
      clients,
      transport,
      version,
      offers,
      retryMs,
      showsOwnPrompts: version === 1 && !echo,
    }
    this.#bridgeOptions = { connectAgent: this.agent.connect, authorize: () => 'ada', ...rest }
    this.#createBridge = createBridge
    this.bridge = createBridge(this.#bridgeOptions)
  }

  /** A page that is initialized, and has no session. */
  async connect(options: Partial<PageOptions> = {}): Promise<Page> {
    const page = new Page(new Network(this), { ...this.#pageOptions, ...options })
    this.pages.push(page)
    succeeded(await page.initialize())
    return page
  }

  /** A page that has created the session. */
  async create(options?: Partial<PageOptions>): Promise<Page> {
    const page = await this.connect(options)
    succeeded(await within(page.create(), 'session/new'))
    await flush()
    return page
  }

  /** A page that has opened the existing session. */
  async join(options?: Partial<PageOptions>): Promise<Page> {
    return opened(await this.connect(options))
  }

  /** The page that replaces `page`, and has opened the session that its storage names. */
  async reload(page: Page): Promise<Page> {
    page.unload()
    const next = await this.connect(page.options)
    return opened(next, next.stream.sessions.at(-1) ?? 'forgotten')
  }

  async restart(createBridge = this.#createBridge): Promise<void> {
    const previous = this.bridge
    this.bridge = createBridge(this.#bridgeOptions)
    await previous.close()
  }

  async close(): Promise<void> {
    for (const page of this.pages) page.unload()
    await this.bridge.close()
  }
}

/** Lets everything arrive that does not wait for a timer. All of it runs in this process, on microtasks and immediates. */
export async function flush(): Promise<void> {
  for (let turn = 0; turn < 5; turn++) await new Promise(setImmediate)
}

async function opened(page: Page, sessionId?: string): Promise<Page> {
  succeeded(await within(page.open(sessionId), 'the session to open'))
  await flush()
  return page
}

function succeeded({ error }: { error?: unknown }): void {
  if (error) throw new Error(`the request failed: ${JSON.stringify(error)}`)
}
