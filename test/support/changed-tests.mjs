import { execFileSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { join } from 'node:path'

/** Without a branch to compare with, this many files stand for the change. Ten runs of them fit the budget. */
const RECENT_FILES = 40

/**
 * Returns those of `files` that the current change adds or edits, committed or not. The change is what the remote's main branch
 * lacks. Without a remote, it is the most recent edits: by the history, or without one by the files' times.
 */
export function changedTests(files, cwd) {
  function git(...args) {
    try {
      const options = { cwd, encoding: 'utf8', maxBuffer: Infinity, stdio: ['ignore', 'pipe', 'ignore'] }
      return execFileSync('git', args, options).split('\n').filter(Boolean)
    } catch {
      return []
    }
  }
  const amongFiles = (paths) => [...new Set(paths)].filter((path) => files.includes(path))
  // The first commit of a shallow clone seems to add every file.
  const editedIn = (range) => git('log', '--min-parents=1', '--name-only', '--format=', range, '--', 'test')

  const uncommitted = [
    ...git('diff', '--name-only', 'HEAD'),
    ...git('ls-files', '--others', '--exclude-standard'),
  ]
  const [base] = git('merge-base', 'HEAD', 'origin/main')
  const [head] = git('rev-parse', 'HEAD')
  if (base && base !== head) return amongFiles([...uncommitted, ...git('diff', '--name-only', base, 'HEAD')])

  const edited = amongFiles(uncommitted)
  const recent = amongFiles([...edited, ...editedIn('HEAD')]).slice(0, Math.max(RECENT_FILES, edited.length))
  if (recent.length > 0) return recent
  const timeOf = (file) => statSync(join(cwd, file)).mtimeMs
  return files.toSorted((a, b) => timeOf(b) - timeOf(a)).slice(0, RECENT_FILES)
}
