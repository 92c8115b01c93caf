// Manual: docs/guides/acp.md
// Shows what a tool call is about to do, and its output.
import { type Diff, showDiff } from './diff-view.js'
import { add } from './dom.js'

export type ToolCall = {
  toolCallId?: string | null
  title?: string | null
  status?: string | null
  rawInput?: unknown
  rawOutput?: unknown
  locations?: { path: string }[] | null
  content?: object[] | null
}
type Content = Diff & { type?: string; content?: { type: string; text?: string }; terminalId?: string }

/** The output of each terminal so far. It stays in bytes, since a chunk can end inside a character. */
export const terminals = new Map<string, Uint8Array[]>()

// biome-ignore lint/suspicious/noControlCharactersInRegex: these are a terminal's escape sequences
const ESCAPE_SEQUENCES = /\x1b(\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|[ -/]*[0-~])/g

/** The whole input of a call, its diffs and its files, so that the user sees everything that they allow. */
export function showInput(parent: Node, { rawInput, locations, content }: ToolCall) {
  const input = textOfFields(rawInput)
  add(parent, 'pre', { textContent: input })
  showContent(parent, content, (text) => (input.includes(text) ? '' : text))
  // The files come last, so that a long diff cannot separate them from the buttons.
  const changed = (content ?? []).flatMap(({ path, changes }: Content) => [
    path,
    ...(changes ?? []).flatMap(({ oldPath, path }) => [oldPath, path]),
  ])
  const paths = new Set([...(locations ?? []).map(({ path }) => path), ...changed].filter(Boolean))
  add(parent, 'pre', { className: 'paths', textContent: [...paths].join('\n') })
}

export function showOutput(parent: Element, { toolCallId, content, rawOutput }: ToolCall) {
  const withoutColors = (text: string) => text.replace(ESCAPE_SEQUENCES, '')
  parent.replaceChildren()
  showContent(parent, content, withoutColors)
  if (parent.textContent) return
  const text = textOfTerminal(toolCallId) || textOfFields(rawOutput) || 'No output.'
  add(parent, 'pre', { textContent: withoutColors(text) })
}

/** For a command that only reads, Codex lists no terminal, and writes to one with the call's ID. */
export function usesTerminal({ toolCallId, content }: ToolCall, terminalId: string) {
  return toolCallId === terminalId || (content ?? []).some((item: Content) => item.terminalId === terminalId)
}

function showContent(parent: Node, content: ToolCall['content'], format: (text: string) => string) {
  for (const item of (content ?? []) as Content[]) {
    if (item.type === 'diff') showDiff(parent, item)
    else add(parent, 'pre', { textContent: format(textOfContent(item)) })
  }
}

function textOfContent(item: Content): string {
  if (item.type === 'terminal') return textOfTerminal(item.terminalId)
  return item.content?.text ?? (item.content?.type === 'image' ? '[image]' : textOfFields(item))
}

function textOfTerminal(terminalId?: string | null): string {
  const decoder = new TextDecoder()
  const chunks = terminals.get(terminalId ?? '') ?? []
  return chunks.map((bytes) => decoder.decode(bytes, { stream: true })).join('')
}

/** Strings keep their line breaks and quotes, which JSON would escape. */
function textOfFields(value: unknown): string {
  if (typeof value !== 'object') return `${value ?? ''}`
  return Object.entries(value ?? {})
    .map(([name, field]) => `${name}: ${typeof field === 'string' ? field : JSON.stringify(field, null, 2)}`)
    .join('\n')
}
