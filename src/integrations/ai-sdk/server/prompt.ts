/* What the model gets of a saved chat. */

import type { UIMessage } from 'ai'
import * as ai from 'ai'
import { INTERRUPTED, isShown, type Part, Stage, stageOf } from '../parts.ts'

/** Leaves out an unanswered question that the page lacks: it was deleted there, or is another tab's. */
export function historyOf(chat: UIMessage[], sent: UIMessage[], responseId: string): UIMessage[] {
  const sentIds = new Set(sent.map(({ id }) => id))
  return chat
    .filter(isShown)
    .filter(({ id, role }, at, all) => role !== 'user' || sentIds.has(id) || all[at + 1]?.role !== 'user')
    .map((message) => ({ ...message, parts: message.parts.map(withoutProgress) }))
    .map((message) => (message.id === responseId ? message : withoutWaitingCalls(message)))
}

/** A stopped tool leaves its last progress report as its output, which the model would take for the result. */
function withoutProgress(part: Part): Part {
  const isProgress = ai.isToolUIPart(part) && part.state === 'output-available' && part.preliminary
  return isProgress ? ({ ...part, ...INTERRUPTED } as Part) : part
}

/** A model refuses a call without a result, which remains if a later question has overtaken it. */
function withoutWaitingCalls(message: UIMessage): UIMessage {
  return { ...message, parts: message.parts.filter((part) => stageOf(part) !== Stage.waiting) }
}
