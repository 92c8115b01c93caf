import { keyOf, type Message, notification } from '../messages.ts'

interface AskedQuestion {
  readonly id: unknown
  readonly session: string | undefined
  /** Tells the question from another one with the same id, which a new agent may ask. */
  readonly text: string
  /** The bridge has not asked again since the connection was lost. */
  isInDoubt: boolean
  /** Another page has answered, or the agent does not want to know any more. */
  isOver: boolean
  /** The user's answer. It is held back while the question is in doubt, and sent if the question comes again. */
  answer?: Message
}

/** The questions of the agent whose answers have not been sent. */
export class AskedQuestions {
  readonly #questions = new Map<string, AskedQuestion>()
  /** Questions that were withdrawn. The user may answer them all the same. */
  readonly #withdrawn = new Set<string>()
  /** The question of each answer, for as long as a connection keeps the answer. */
  readonly #byAnswer = new WeakMap<Message, AskedQuestion>()
  readonly #deliver: (message: Message) => void
  readonly #sendAnswer: (answer: Message) => void

  /**
   * `deliver` gets a notification for each question that needs no answer any more. `sendAnswer` gets an answer that has waited, when
   * its question has come again.
   */
  constructor(deliver: (message: Message) => void, sendAnswer: (answer: Message) => void) {
    this.#sendAnswer = sendAnswer
    this.#deliver = deliver
  }

  /** To be called with each question that arrives. False for one that the user was asked before. */
  isNew(message: Message, session: string | undefined): boolean {
    const key = keyOf(message.id)
    const text = JSON.stringify(message)
    const asked = this.#questions.get(key)
    const known = asked?.isOver ? undefined : asked
    if (known && (known.text === text || !known.isInDoubt)) {
      const waiting = known.isInDoubt ? known.answer : undefined
      known.isInDoubt = false
      if (waiting) this.#sendAnswer(waiting)
      return false
    }
    if (known) this.#withdraw(known)
    else this.#withdrawn.delete(key)
    this.#questions.set(key, { id: message.id, session, text, isInDoubt: false, isOver: false })
    return true
  }

  /** To be called with the params of each `$/cancel_request` that arrives. The next question may have the same id. */
  cancelled(params: unknown): void {
    const { requestId } = (params ?? {}) as { requestId?: unknown }
    const question = this.#questions.get(keyOf(requestId))
    if (question) question.isOver = true
  }

  /** The session that an answer belongs to. */
  sessionOf(answer: Message): string | undefined {
    return this.#questions.get(keyOf(answer.id))?.session
  }

  /** To be called with each answer of the user. False if nobody wants it any more, or if that is not known yet. */
  isWanted(answer: Message): boolean {
    if (this.#withdrawn.delete(keyOf(answer.id))) return false
    const question = this.#questions.get(keyOf(answer.id))
    if (!question) return true
    question.answer = answer
    this.#byAnswer.set(answer, question)
    return !question.isInDoubt
  }

  answered(answer: Message): void {
    const question = this.#questions.get(keyOf(answer.id))
    if (question?.answer === answer && !question.isInDoubt) this.#questions.delete(keyOf(answer.id))
  }

  /** The connection is lost, and perhaps these messages with it. Questions that are still open come again. */
  lose(unconfirmed: readonly Message[]): void {
    for (const message of unconfirmed) {
      const question = this.#byAnswer.get(message)
      if (question) this.#questions.set(keyOf(question.id), question)
    }
    for (const question of this.#questions.values()) question.isInDoubt = true
  }

  /** The bridge has asked again what is open in this session. */
  withdrawLost(session: string | undefined): void {
    for (const question of [...this.#questions.values()]) {
      if (question.isInDoubt && question.session === session) this.#withdraw(question)
    }
  }

  /** After a reconnect: withdraws the questions that neither the bridge still has, nor reopening their session will decide on. */
  withdrawOrphans(openIds: readonly unknown[], willReopen: (session: string) => boolean): void {
    for (const question of [...this.#questions.values()]) {
      const { id, session, isInDoubt } = question
      const mayComeAgain = openIds.includes(id) || (session !== undefined && willReopen(session))
      if (isInDoubt && !mayComeAgain) this.#withdraw(question)
    }
  }

  #withdraw({ id, answer, isOver }: AskedQuestion): void {
    this.#questions.delete(keyOf(id))
    if (answer) return
    this.#withdrawn.add(keyOf(id))
    if (!isOver) this.#deliver(notification('$/cancel_request', { requestId: id }))
  }
}
