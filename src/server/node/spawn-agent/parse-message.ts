/* Tells an agent's messages from whatever else it and its plugins write to stdout. */

import { printUnhandled } from '../../../util/print-unhandled.ts'

/**
 * One OSC sequence (such as a title), CSI sequence (a color), short escape sequence (as in `tput sgr0`), control character or space.
 * `\s` includes the byte order mark.
 */
const TERMINAL_CODE =
  // biome-ignore lint/suspicious/noControlCharactersInRegex: terminal codes consist of them.
  /\x1b\][^\x07\x1b\x9c]*(?:\x07|\x1b\\|\x9c)|\x1b\[[0-?]*[ -/]*[@-~]|\x1b[ -/]*[0-Z\\^-z]|[\s\x00-\x1f\x7f-\x9f]/y

const SKIPPED =
  'spawnAgent skipped a line that is not exactly one JSON-RPC message. Make the agent and its plugins write other output to stderr'

/**
 * The JSON-RPC message on a line, or `undefined` for anything else, such as a banner, a log record or a batch. A message beside
 * other text may be a logged copy, so it only causes a warning.
 */
export function parseMessage(line: string, agentName: string): object | undefined {
  if (!line.includes('"jsonrpc"')) return undefined
  const value = parseJson(withoutLeadingCodes(line).trimEnd())
  if (value)
    return value.jsonrpc === '2.0' && (typeof value.method === 'string' || 'id' in value) ? value : undefined
  // Without the line, which can hold a user's data.
  printUnhandled(SKIPPED, undefined, agentName)
  return undefined
}

function parseJson(text: string): Record<string, unknown> | undefined {
  try {
    // An exception for each line of a verbose log would be slow.
    return text.startsWith('{') ? JSON.parse(text) : undefined
  } catch {
    return undefined
  }
}

function withoutLeadingCodes(line: string): string {
  let start = 0
  // The failed match at the end resets `lastIndex`.
  while (TERMINAL_CODE.test(line)) start = TERMINAL_CODE.lastIndex
  return line.slice(start)
}
