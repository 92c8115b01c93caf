// Manual: docs/guides/acp.md
// Shows a change to files as a colored diff.
import { structuredPatch } from 'diff'
import { add } from './dom.js'

/** Version 1 sends both texts of one file. Version 2 sends a list of files and a Git patch. */
export type Diff = {
  path?: string
  oldText?: string | null
  newText?: string
  /** Only this says that Codex deletes a file, rather than its content. */
  _meta?: { kind?: string } | null
  changes?: { operation: string; path?: string; oldPath?: string }[]
  patch?: { text: string } | null
}

/** Comparing texts that differ in more lines would freeze the page. */
const MAX_EDIT_LENGTH = 1000
const CLASSES: Record<string, string> = { '+': 'added', '-': 'removed' }

export function showDiff(parent: Node, { path = '', oldText, newText, _meta, changes = [], patch }: Diff) {
  const files = changes.map(
    ({ operation, oldPath, path }) => `${operation} ${oldPath ? `${oldPath} → ` : ''}${path}`,
  )
  add(parent, 'p', { textContent: files.join('\n') || `${_meta?.kind ?? ''} ${path}`.trim() })
  const lines = patch ? linesOfPatch(patch.text, changes.length) : compare(oldText ?? '', newText ?? '')
  const box = add(parent, 'pre', { className: 'diff' })
  let block: HTMLElement | undefined
  for (const line of lines) {
    const className = CLASSES[line.charAt(0)] ?? ''
    if (block?.className !== className) block = add(box, 'div', { className })
    block.append(`${line}\n`)
  }
}

/** The changed lines with their context, or both texts if they differ too much. */
function compare(oldText: string, newText: string): string[] {
  // An excerpt of a file ends without a newline, which is no change.
  const end = [oldText, newText].some((text) => text === '' || text.endsWith('\n')) ? '' : '\n'
  const normalize = (text: string) => text.replaceAll('\r\n', '\n') + end
  const [before, after] = [normalize(oldText), normalize(newText)]
  const patch = structuredPatch('', '', before, after, '', '', { context: 3, maxEditLength: MAX_EDIT_LENGTH })
  const lines = patch
    ? patch.hunks.flatMap(({ lines }, index) => (index === 0 ? lines : ['⋯', ...lines]))
    : [...marked('-', before), ...marked('+', after)]
  // Text that is deleted from the end of an excerpt would get the note "\ No newline at end of file".
  if (lines.at(-1)?.startsWith('\\') && lines.at(-2)?.startsWith('-')) lines.pop()
  const [from, to] = [lineEndingOf(oldText), lineEndingOf(newText)]
  return from && to && from !== to ? [`Line endings change from ${from} to ${to}.`, ...lines] : lines
}

function marked(sign: string, text: string): string[] {
  const lines = text === '' ? [] : text.replace(/\n$/, '').split('\n')
  return lines.map((line) => sign + line)
}

function lineEndingOf(text: string): string {
  return [text.includes('\r\n') && 'CRLF', /(^|[^\r])\n/.test(text) && 'LF'].filter(Boolean).join(' and ')
}

function linesOfPatch(patch: string, fileCount: number): string[] {
  const repeatsPath = fileCount === 1 ? /^(diff --git|index|---|\+\+\+) / : /^(index|---|\+\+\+) /
  const parts = patch.replace(/\n$/, '').split(/\n(?=@@ |diff --git )/)
  return parts.flatMap((part) => {
    const lines = part.split('\n')
    if (!part.startsWith('@@ ')) return lines.filter((line) => !repeatsPath.test(line))
    if (!part.includes('\r')) return lines
    // The agent marks each line whose ending changes.
    const textOf = (side: RegExp) =>
      lines.flatMap((line) => (side.test(line) ? `${line.slice(1)}\n` : [])).join('')
    return [...lines.slice(0, 1), ...compare(textOf(/^[ -]/), textOf(/^[ +]/))]
  })
}
