/*
 * Questions: the requests of an agent to its clients, for permissions, files, terminals and whatever else.
 *
 * A question goes to all clients in its session, or to all that there are if it is about none. It is open until the first of
 * them answers with a result. An error only says that this client cannot answer: the agent gets it if nobody else is left who
 * could. The others are told by `$/cancel_request` that the question is closed, and what they still answer is dropped.
 *
 * A replay leaves out questions that are not open any more, so that no user is asked twice. Only open questions take memory,
 * however long the replay is.
 */

import { after } from '../../util/timer.ts'
import { cancelledResponse, keyOf, type Message, notification } from '../messages.ts'
import type { ClientConnection } from './client-connection.ts'

export interface QuestionsHost {
  readonly permissionTimeoutMs: number
  /** Passes an answer to the agent. */
  answer(answer: Message): void
  /** Everybody who could answer a question about the session, or about none. */
  clientsIn(sessionId: string | undefined): ClientConnection[]
  /** Nobody has answered a permission within `permissionTimeoutMs`. The agent was told that it is cancelled. */
  onTimeout(sessionId: string | undefined): void
}

interface OpenQuestion {
  readonly message: Message
  /** Undefined where the question is about no session. */
  readonly sessionId: string | undefined
  /** The only client that can answer. Undefined: every client in the session can. */
  readonly addressee: ClientConnection | undefined
  readonly asked: Set<ClientConnection>
  /** The errors with which clients have answered. */
  readonly refusals: Map<ClientConnection, Message>
  readonly stopTimer: () => void
}

export class Questions {
  readonly #host: QuestionsHost
  readonly #open = new Map<string, OpenQuestion>()

  constructor(host: QuestionsHost) {
    this.#host = host
  }

  /** How many are open. */
  get size(): number {
    return this.#open.size
  }

  /** Whether this very question is open, and not a later one with the same id. */
  isPending(question: Message): boolean {
    return this.#open.get(keyOf(question.id))?.message === question
  }

  /** The open question that a client answers. */
  find(id: unknown): Pick<OpenQuestion, 'message' | 'sessionId'> | undefined {
    return this.#open.get(keyOf(id))
  }

  /** A question with the id of one that is open replaces it. Nobody is asked yet. */
  add(message: Message, sessionId: string | undefined, addressee?: ClientConnection): void {
    this.#remove(message.id)
    // The time runs on while no client is there.
    const isPermission = message.method === 'session/request_permission'
    const timeoutMs = isPermission ? this.#host.permissionTimeoutMs : Infinity
    this.#open.set(keyOf(message.id), {
      message,
      sessionId,
      addressee,
      asked: new Set(),
      refusals: new Map(),
      stopTimer: after(timeoutMs, () => {
        this.cancel(message.id)
        this.#host.onTimeout(sessionId)
      }),
    })
  }

  /** Sends the open questions about a session, or about none, to clients that do not have them yet. */
  ask(clients: readonly ClientConnection[], sessionId: string | undefined): void {
    for (const { message, addressee, asked } of this.#about(sessionId)) {
      for (const client of clients) {
        const isMeant = !asked.has(client) && (addressee ?? client) === client
        if (isMeant && client.send(message, sessionId)) asked.add(client)
      }
    }
  }

  /** The ids of the open questions that this client was sent. */
  idsAskedOf(client: ClientConnection): unknown[] {
    return [...this.#open.values()].filter(({ asked }) => asked.has(client)).map(({ message }) => message.id)
  }

  /** Whether any client has got this question. */
  wasAsked({ id }: Message): boolean {
    return (this.#open.get(keyOf(id))?.asked.size ?? 0) > 0
  }

  /** Takes the answer of a client. Returns it if it is the one for the agent. */
  answered(client: ClientConnection, answer: Message): Message | undefined {
    const question = this.#open.get(keyOf(answer.id))
    if (!question || (question.addressee ?? client) !== client) return undefined
    if (!('result' in answer)) question.refusals.set(client, answer)
    if ('result' in answer || this.#isRefused(question)) {
      this.#close(question, client)
      return answer
    }
    return undefined
  }

  /** To be called when a client has left a session: those that are left may have refused already. */
  clientLeft(client: ClientConnection, sessionId: string | undefined): void {
    for (const question of this.#about(sessionId)) {
      question.asked.delete(client)
      if (question.addressee === client) this.cancel(question.message.id)
      const refusal = [...question.refusals.values()].at(-1)
      if (!refusal || !this.#isRefused(question)) continue
      this.#close(question)
      this.#host.answer(refusal)
    }
  }

  /** Answers a question in place of the clients, who are told. */
  cancel(id: unknown): void {
    const question = this.#open.get(keyOf(id))
    if (!question) return
    this.#host.answer(cancelledResponse(question.message))
    this.#close(question)
  }

  /** Answers the questions about a session that is over, or all of them. */
  cancelAll(sessionId?: string): void {
    const questions = sessionId === undefined ? [...this.#open.values()] : this.#about(sessionId)
    for (const { message } of questions) this.cancel(message.id)
  }

  #about(sessionId: string | undefined): OpenQuestion[] {
    return [...this.#open.values()].filter((question) => question.sessionId === sessionId)
  }

  #isRefused({ refusals, sessionId, addressee }: OpenQuestion): boolean {
    const clients = addressee ? [addressee] : this.#host.clientsIn(sessionId)
    return clients.every((client) => refusals.has(client))
  }

  #close({ message, sessionId, asked, refusals }: OpenQuestion, answerer?: ClientConnection): void {
    this.#remove(message.id)
    const withdrawal = notification('$/cancel_request', { requestId: message.id })
    for (const client of asked) {
      if (client !== answerer && !refusals.has(client)) client.send(withdrawal, sessionId)
    }
  }

  #remove(id: unknown): void {
    const key = keyOf(id)
    this.#open.get(key)?.stopTimer()
    this.#open.delete(key)
  }
}
