import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, it, onTestFinished } from 'vitest'
// @ts-expect-error: the script has no types.
import { changedTests } from './changed-tests.mjs'

const FILES = ['test/a.test.ts', 'test/b.test.ts', 'test/c.test.ts'] as const
const [A, B, C] = FILES

function folder() {
  const cwd = mkdtempSync(join(tmpdir(), 'bus-changes-'))
  onTestFinished(() => rmSync(cwd, { recursive: true, force: true }))
  const identity = ['-c', 'user.name=test', '-c', 'user.email=test@localhost', '-c', 'commit.gpgsign=false']
  const git = (...args: string[]) => execFileSync('git', [...identity, ...args], { cwd, stdio: 'ignore' })
  function edit(...files: string[]) {
    mkdirSync(join(cwd, 'test'), { recursive: true })
    for (const file of files) appendFileSync(join(cwd, file), 'edit\n')
  }
  function commit(...files: string[]) {
    edit(...files)
    git('add', '.')
    git('commit', '--message', 'Edit')
  }
  return { cwd, git, edit, commit, changed: () => changedTests(FILES, cwd) }
}

function repository() {
  const origin = folder()
  origin.git('init', '--initial-branch', 'main')
  origin.commit(A, B)
  origin.commit(B)
  return origin
}

function clone(...args: string[]) {
  const copy = folder()
  copy.git('clone', ...args, `${pathToFileURL(repository().cwd)}`, '.')
  return copy
}

it('takes the tests that the remote lacks, committed or not', () => {
  const { commit, edit, changed } = clone()
  commit('test/support.ts')
  expect(changed()).toEqual([])
  commit(A)
  edit(C)
  expect(changed()).toEqual([C, A])
})

it('takes the tests of the last commit without a remote', () => {
  const { commit, changed } = repository()
  commit(C)
  expect(changed()).toEqual([C])
})

it('takes the uncommitted tests without a history', () => {
  const { edit, changed } = clone('--depth', '1')
  edit(C)
  expect(changed()).toEqual([C])
})

it('takes all tests of a merge on the main branch', () => {
  const { git, commit, changed } = repository()
  git('switch', '--create', 'topic')
  commit(A)
  commit(C)
  git('switch', 'main')
  git('merge', '--no-ff', '--no-edit', 'topic')
  expect(changed()).toEqual([A, C])
})

it('takes none without a repository', () => {
  const { edit, changed } = folder()
  edit(A)
  expect(changed()).toEqual([])
})
