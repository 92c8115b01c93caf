import { execFileSync } from 'node:child_process'
import { ROOT } from './mutations.mjs'

/** The lines of `src` that were added or changed after a commit, each as `file:line`. */
export function linesChangedSince(commit) {
  const args = ['diff', '--unified=0', '--find-renames', '--no-prefix', commit, '--', 'src']
  const diff = execFileSync('git', args, { cwd: ROOT, encoding: 'utf8', maxBuffer: Infinity })
  const lines = new Set()
  let file
  for (const [, path, first, count = 1] of diff.matchAll(/^(?:\+\+\+ (\S+)|@@ \S+ \+(\d+)(?:,(\d+))?)/gm)) {
    if (path) file = path
    else for (let at = 0; at < count; at++) lines.add(`${file}:${Number(first) + at}`)
  }
  return lines
}
