/* A restartable bridge whose agents speak one protocol version and store the session `s`, with the pages of one user. */

import type { AcpBridgeOptions } from '../../../../src/integrations/acp/index.ts'
import { type Message, MockAgent } from '../../../support/acp/agent.ts'
import { scene } from '../../../support/acp/bridge.ts'
import { type Client, isResponseTo, reset } from '../../../support/acp/client.ts'
import { type ClientOptions, type SocketNetwork, TRANSPORTS } from '../../../support/acp/wires.ts'
import type { fakeClock } from '../../../support/http/surfaces.ts'
import { settle, until } from '../../../support/until.ts'

type Connect = (typeof TRANSPORTS)[number][1]

export const VERSIONS = [1, 2]

export const TRANSPORTS_AND_VERSIONS = TRANSPORTS.flatMap(([transport, connect]) =>
  VERSIONS.map((version) => ({ transport, connect, version })),
)

export const isOwn = (type: string) => (message: Message) => message.method === `_resumable_bus/${type}`
export const isResync = isOwn('state_resync_required')

const isOpenRequest = ({ method }: Message) => method === 'session/load' || method === 'session/resume'

export function deployVersion(connect: Connect, version: number, options: Partial<AcpBridgeOptions> = {}) {
  const behavior = {
    version,
    /** Returns true to replace the successful response to `session/load` or `session/resume`. */
    onOpen: (_request: Message, _agent: MockAgent): boolean => false,
  }

  class Agent extends MockAgent {
    constructor() {
      super({
        write: (message) => {
          if (message.method === 'session/new') this.respond(message, { sessionId: 's' })
          if (isOpenRequest(message) && !behavior.onOpen(message, this)) this.respond(message)
        },
      })
    }

    override respond(request: Message, result?: Message): void {
      const capabilities =
        behavior.version === 1
          ? { agentCapabilities: { loadSession: true } }
          : { capabilities: { session: {} } }
      const initializeResult = { protocolVersion: behavior.version, ...capabilities }
      super.respond(request, request.method === 'initialize' ? initializeResult : result)
    }
  }

  const settings = { authorize: () => 'ada', sessionGraceMs: 50, connectionGraceMs: 50, ...options }
  const start = () => scene(settings, () => new Agent())
  const server = { ...start() }
  const agent = () => server.agents.at(-1) as MockAgent

  async function page(clientOptions: ClientOptions = {}) {
    const { user, network } = connect(server, clientOptions)
    let requestCount = 0
    async function request(method: string, params: object): Promise<Message> {
      const id = `request ${++requestCount}`
      await user.send({ id, method, params })
      return user.receives(isResponseTo(id))
    }
    await request('initialize', { protocolVersion: version })

    let losesMessages = false
    const http = user as Client
    const { fate } = http
    if (fate) {
      http.fate = (call, handle) => (losesMessages && call.method === 'POST' ? reset() : fate(call, handle))
    }
    /** Takes the page offline until `meanwhile` has run. */
    async function briefOutage(clock: ReturnType<typeof fakeClock>, meanwhile: () => unknown): Promise<void> {
      await settle()
      const { streams } = server.bridge.stats()
      network.down = () => true
      network.disconnect()
      await until(() => server.bridge.stats().streams < streams)
      await clock.pass(100)
      await meanwhile()
      losesMessages = false
      network.down = () => false
      await clock.pass(100)
    }
    return {
      ...user,
      /** Only over HTTP. */
      http,
      request,
      disconnect: () => network.disconnect(),
      create: () => request('session/new', { cwd: '/' }),
      load: () =>
        version === 1
          ? request('session/load', { sessionId: 's', cwd: '/' })
          : request('session/resume', { sessionId: 's', cwd: '/', replayFrom: { type: 'start' } }),
      /** What the page sends is lost from now until the end of the next `outage`. */
      loseMessages(): void {
        losesMessages = true
        ;(network as Partial<SocketNetwork>).swallow?.()
      },
      briefOutage,
      /** Takes the page offline until the bridge has forgotten its connection and `meanwhile` has run. */
      async outage(clock: ReturnType<typeof fakeClock>, meanwhile: () => unknown = () => {}): Promise<void> {
        const { connections } = server.bridge.stats()
        await briefOutage(clock, async () => {
          await until(() => server.bridge.stats().connections < connections)
          await meanwhile()
        })
      },
    }
  }

  return {
    server,
    behavior,
    agent,
    page,
    openRequests: () => agent().received.filter(isOpenRequest),
    /** The next `count` requests to open a session fail. */
    failOpening(error: object, count = Infinity): void {
      let remaining = count
      behavior.onOpen = ({ id }, agent) => {
        if (remaining-- <= 0) return false
        agent.send({ id, error })
        return true
      }
    },
    update(update: object): void {
      agent().send({ method: 'session/update', params: { sessionId: 's', update } })
    },
    async restart(): Promise<void> {
      const { bridge } = server
      Object.assign(server, start())
      await bridge.close()
    },
  }
}
