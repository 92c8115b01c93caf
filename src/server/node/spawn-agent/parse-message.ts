/* Tells an agent's messages from whatever else it and its plugins write to stdout. */

import { printUnhandled } from '../../../util/print-unhandled.ts'

/** One OSC sequence (such as a title), CSI sequence (such as a color), control character or space. `\s` includes the byte order mark. */
const TERMINAL_CODE =
  // biome-ignore lint/suspicious/noControlCharactersInRegex: terminal codes consist of them.
  /\x1b\][^\x07\x1b\x9c]*(?:\x07|\x1b\\|\x9c)|\x1b\[[0-?]*[ -/]*[@-~]|[\s\x00-\x1f\x7f-\x9f]/y

/**
 * The JSON-RPC message on a line, or `undefined` for anything else, such as a banner, a log record or a batch. A message beside
 * other text may be a logged copy, so it only causes a warning.
 */
export function parseMessage(line: string, agentName: string): object | undefined {
  if (!line.includes('"jsonrpc"')) return undefined
  try {
    const value = JSON.parse(withoutLeadingCodes(line).trimEnd())
    return value.jsonrpc === '2.0' && (typeof value.method === 'string' || 'id' in value) ? value : undefined
  } catch {
    // Neither the line nor the error, which quotes it: both can hold a user's data.
    printUnhandled(
      'spawnAgent skipped a message that shares its line with other output. Make the agent and its plugins write that output to stderr',
      undefined,
      agentName,
    )
    return undefined
  }
}

function withoutLeadingCodes(line: string): string {
  let start = 0
  // The failed match at the end resets `lastIndex`.
  while (TERMINAL_CODE.test(line)) start = TERMINAL_CODE.lastIndex
  return line.slice(start)
}
