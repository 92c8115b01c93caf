/*
 * What the user has canceled. At the agent limit, the client ends that work itself: no agent is there to do it, and to get one for a
 * cancellation could cost another device its turn.
 */

import { cancelledResponse, type Fields, type Message, sessionOf } from '../messages.ts'
import { updateNotification } from '../protocol.ts'
import type { ProtocolVersion } from '../versions.ts'
import type { IncomingRequests } from './agent-requests.ts'
import type { PendingRequest, PendingRequests } from './pending-requests.ts'

const CANCELED = { stopReason: 'cancelled' }

interface CancellationParts {
  readonly requests: PendingRequests
  readonly agentRequests: IncomingRequests
}

export class Cancellations {
  readonly #deliver: (message: Message) => void
  readonly #parts: CancellationParts
  readonly #canceledRequests = new WeakSet<PendingRequest>()
  /** The turns that a version 2 agent has reported, by session. They outlast their prompts. */
  readonly #turns = new Map<string, 'running' | 'canceled'>()

  constructor(deliver: (message: Message) => void, parts: CancellationParts) {
    this.#deliver = deliver
    this.#parts = parts
  }

  observeUpdate(session: string, { sessionUpdate, state }: Fields): void {
    if (sessionUpdate !== 'state_update') return
    if (state === 'idle') this.#turns.delete(session)
    else if (!this.#turns.has(session)) this.#turns.set(session, 'running')
  }

  observeWrite(message: Message): void {
    const { requests } = this.#parts
    const request = message.method === '$/cancel_request' && requests.cancelledBy(message)
    if (request) this.#canceledRequests.add(request)
    const session = sessionOf(message)
    if (message.method !== 'session/cancel' || session === undefined) return
    for (const prompt of requests.promptsOf(session)) this.#canceledRequests.add(prompt)
    if (this.#turns.has(session)) this.#turns.set(session, 'canceled')
  }

  /** Delivers what the agent would send. */
  confirm({ agentManagesTurns }: ProtocolVersion): void {
    const { requests, agentRequests } = this.#parts
    for (const request of requests.all.filter((each) => this.#canceledRequests.has(each))) {
      const { id, method } = request
      const isTurn = method === 'session/prompt' && !agentManagesTurns
      requests.settle(
        request,
        isTurn ? { jsonrpc: '2.0', id, result: { ...CANCELED } } : cancelledResponse({ id, method }),
      )
    }
    for (const [session, state] of this.#turns) {
      if (state !== 'canceled') continue
      this.#turns.delete(session)
      agentRequests.cancelUnconfirmed(session)
      this.#deliver(
        updateNotification(session, { sessionUpdate: 'state_update', state: 'idle', ...CANCELED }),
      )
    }
  }
}
