/* Which tool calls the server takes from a page. The SDK runs every call that looks approved. */

import type { UIMessage } from 'ai'
import * as ai from 'ai'
import { INTERRUPTED, isAnswered, isOpen, type Part, Stage, stageOf, type ToolCall } from '../parts.ts'

/**
 * A page can only answer a saved request for approval, without changing its input. Its other unfinished calls never reach the model.
 * Returns undefined if the last response would lose an answer that way.
 */
export function withOnlySavedCalls(chat: UIMessage[], saved: UIMessage[]): UIMessage[] | undefined {
  // With `overwrite`, the saved messages can have any format.
  const unmatched = new Set(saved.flatMap(({ parts = [] }) => parts.filter(isOpen)))
  function check(part: Part): Part {
    if (!isOpen(part) || unmatched.delete(part)) return part
    const asked = [...unmatched].find(
      (call) => call.state === 'approval-requested' && isSameRequest(call, part),
    )
    if (!asked) return disabled(part)
    unmatched.delete(asked)
    const { approved, reason } = part.approval ?? {}
    return { ...asked, state: part.state, approval: { ...asked.approval, approved, reason } } as Part
  }
  const checked = chat.map((message) => ({ ...message, parts: message.parts.map(check) }))
  const countAnswers = (messages: UIMessage[]) => messages.at(-1)?.parts.filter(isAnswered).length
  return countAnswers(checked) === countAnswers(chat) ? checked : undefined
}

/** Only the saved chat knows whether an earlier response's approval has arrived. If it has not, its tool never started. */
export function withoutApprovals(response: UIMessage): UIMessage {
  const parts = response.parts.map((part) => {
    if (!ai.isToolUIPart(part) || !part.approval?.approved) return part
    const hasResult = stageOf(part) === Stage.finished && part.errorText !== INTERRUPTED.errorText
    return hasResult ? part : disabled(part)
  })
  return { ...response, parts }
}

/** Compares what the user approves. The page has it only as JSON. */
function isSameRequest(saved: ToolCall, sent: ToolCall): boolean {
  const asJson = ({ type, approval, input }: ToolCall) =>
    JSON.parse(JSON.stringify([type, approval?.id, input]))
  return ai.isDeepEqualData(asJson(saved), asJson(sent))
}

/** The call keeps its place in the response, but the SDK neither runs it nor shows it to the model. */
function disabled(call: ToolCall): Part {
  return { ...call, state: 'input-streaming', approval: undefined, errorText: undefined } as unknown as Part
}
