import { execFileSync } from 'node:child_process'

/**
 * Returns those of `files` that the current change adds or edits, committed or not. The change is what the remote's main branch
 * lacks. On that branch or without a remote, it starts with the last commit, which for a merge is all that it brings.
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
  const [base] = git('merge-base', 'HEAD', 'origin/main')
  const [head] = git('rev-parse', 'HEAD')
  const changed = new Set([
    ...git('diff', '--name-only', 'HEAD'),
    ...git('ls-files', '--others', '--exclude-standard'),
    ...git('diff', '--name-only', base && base !== head ? base : 'HEAD^', 'HEAD'),
  ])
  return [...changed].filter((path) => files.includes(path))
}
