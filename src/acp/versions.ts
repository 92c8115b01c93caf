/* Everything in which ACP versions 1 and 2 differ for the bridge and the client. */

import { type Fields, fieldsOf, type Message } from './messages.ts'

/** The history that a request to open a session asks for. Only the agent understands a `custom` cursor. */
export type RequestedHistory = 'none' | 'all' | 'custom'

export interface ProtocolVersion {
  /** The agent implements the method, according to its `initialize` result. */
  supports(method: 'session/load' | 'session/resume', initializeResult: Fields): boolean
  /** To be called with a `session/load` or `session/resume` request. */
  historyRequestedBy(request: Pick<Message, 'method' | 'params'>): RequestedHistory
  /**
   * The agent echoes and queues prompts, and reports its work with `state_update`. Otherwise a turn lasts until the response to
   * its prompt, and the bridge does the rest.
   */
  readonly agentManagesTurns: boolean
}

const VERSION_1: ProtocolVersion = {
  supports(method, { agentCapabilities }) {
    const { loadSession, sessionCapabilities } = fieldsOf(agentCapabilities)
    return method === 'session/load' ? loadSession === true : Boolean(fieldsOf(sessionCapabilities).resume)
  },
  historyRequestedBy: ({ method }) => (method === 'session/load' ? 'all' : 'none'),
  agentManagesTurns: false,
}

const VERSION_2: ProtocolVersion = {
  supports: (method, { capabilities }) =>
    method === 'session/resume' && Boolean(fieldsOf(capabilities).session),
  historyRequestedBy({ params }) {
    const { replayFrom } = fieldsOf(params)
    if (replayFrom === undefined || replayFrom === null) return 'none'
    return fieldsOf(replayFrom).type === 'start' ? 'all' : 'custom'
  },
  agentManagesTurns: true,
}

/** The `protocolVersion` in the params or the result of `initialize`. Anything but a number counts as 1. */
export function versionNumberIn(value: unknown): number {
  const { protocolVersion } = fieldsOf(value)
  return typeof protocolVersion === 'number' ? protocolVersion : 1
}

/** The version that the agent chose in its `initialize` result, which may be lower than the one that the client offered. */
export function negotiatedVersion(initializeResult: unknown): ProtocolVersion {
  return versionNumberIn(initializeResult) >= 2 ? VERSION_2 : VERSION_1
}
