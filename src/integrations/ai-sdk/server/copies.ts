/* Two copies of one response, such as the saved one and a page's. Either may have what the other lacks. */

import type { UIMessage } from 'ai'
import { contentOf, type Part, stageOf } from '../parts.ts'

/** Adds to a response what its copy has gained: results, approvals and later parts. Nothing moves backward. */
export function combine(response: UIMessage, copy: UIMessage | undefined): UIMessage {
  if (response.role !== 'assistant' || !copy) return response
  const [own, others] = [contentOf(response), contentOf(copy)]
  const parts = response.parts.map((part) => {
    const other = others[own.indexOf(part)]
    return other?.type === part.type && stageOf(other) > stageOf(part) ? other : part
  })
  if (others.length > own.length && startsWith(copy, response))
    parts.push(...copy.parts.slice(copy.parts.indexOf(others[own.length - 1] as Part) + 1))
  return { ...copy, ...response, parts }
}

/** Whether the copy begins with parts of the same types as the response. */
export function startsWith(copy: UIMessage, response: UIMessage): boolean {
  const others = contentOf(copy)
  return contentOf(response).every(({ type }, at) => type === others[at]?.type)
}
