/**
 * Copies recipes into the pages that show them, so that each has one source. The fence below one of these comments is generated:
 *
 * - `<!-- source recipes/jobs.ts -->`: that file of `examples`, without the line that names its page.
 * - `<!-- source recipes/jobs.ts from "function run" to "}" -->`: from the first line that contains the first text, to the next
 *   one that contains the second and is indented no deeper. Without `to`, the rest of the file.
 */

import { readFileSync } from 'node:fs'

const SOURCE = /^(<!-- source (\S+)(?: from "(.+?)")?(?: to "(.+)")? -->\n```\w+\n)[\s\S]*?^```$/gm
const PAGE_LINE = /^(\/\/|#|<!--) Manual: .*\n+/m

export function withExcerpts(page: string): string {
  return page.replace(
    SOURCE,
    (_, opening, path, from, to) => `${opening}${excerptOf(path, from, to)}\n\`\`\``,
  )
}

function excerptOf(path: string, from = '', to?: string): string {
  const text = readFileSync(new URL(`../../../examples/${path}`, import.meta.url), 'utf8')
  const lines = text.replace(PAGE_LINE, '').trimEnd().split('\n')
  const first = lines.findIndex((line) => line.includes(from))
  const indent = lines[first]?.search(/\S/) ?? 0
  const last = to
    ? lines.findIndex((line, at) => at > first && line.includes(to) && line.search(/\S/) <= indent)
    : lines.length
  if (first < 0 || last < 0) throw new Error(`examples/${path} has no lines from "${from}" to "${to}"`)
  return lines
    .slice(first, last + 1)
    .map((line) => line.replace(new RegExp(`^ {0,${indent}}`), ''))
    .join('\n')
}
