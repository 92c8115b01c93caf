/** A bridge that can be restarted, with one user's pages on either wire. */

import type { AcpBridgeOptions } from '../../../src/integrations/acp/index.ts'
import { type Message, MockAgent } from './agent.ts'
import { scene } from './bridge.ts'
import { isChunk, isResponseTo } from './client.ts'
import type { TRANSPORTS } from './wires.ts'

export const isCall = (name: string) => (message: Message) => message.method === name
export const isReopened = ({ params }: Message) => params?.reason === 'session_reopened'

/** Agents respond to every request except prompts, extensions, and those for which `intercept` returns true. */
export function deploy(
  connect: (typeof TRANSPORTS)[number][1],
  options: Partial<AcpBridgeOptions> = {},
  intercept: (message: Message, agent: MockAgent) => boolean = () => false,
) {
  function createAgent(): MockAgent {
    const agent = new MockAgent({
      agentCapabilities: { loadSession: true },
      write(message) {
        const { id, method } = message
        if (
          intercept(message, agent) ||
          id === undefined ||
          typeof method !== 'string' ||
          /^_|prompt/.test(method)
        )
          return
        const created = { sessionId: 's', models: { currentModelId: 'small' } }
        agent.respond(message, /new|fork/.test(method) ? created : {})
      },
    })
    return agent
  }
  const start = () => scene({ authorize: () => 'ada', ...options }, createAgent)
  const server = { ...start() }
  const agent = () => server.agents.at(-1) as MockAgent
  return {
    server,
    agent,
    update(sessionId: string, sessionUpdate: string, fields: object = {}): void {
      agent().send({ method: 'session/update', params: { sessionId, update: { sessionUpdate, ...fields } } })
    },
    async restart(): Promise<void> {
      const { bridge } = server
      Object.assign(server, start())
      await bridge.close()
    },
    /** Connects a page, which then sends `method`, if there is one. */
    async page(method?: string, params: object = method === 'session/new' ? {} : { sessionId: 's' }) {
      const { user, network } = connect(server)
      let calls = 0
      async function request(method: string, params: object = {}): Promise<Message> {
        const id = `call ${++calls}`
        await user.send({ id, method, params })
        return user.receives(isResponseTo(id))
      }
      await request('initialize', { protocolVersion: 1 })
      const opened = method && (await request(method, params))
      const updates = () =>
        user.received
          .filter(isChunk)
          .map(
            ({ params }) =>
              `${params.sessionId} ${params.update.content?.text ?? params.update.sessionUpdate}`,
          )
      function goOffline(): void {
        network.down = () => true
        network.disconnect()
      }
      return { ...user, network, request, opened, updates, goOffline }
    },
  }
}
