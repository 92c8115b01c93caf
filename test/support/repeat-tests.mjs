/**
 * Repeats the quick test files that the current change adds or edits, and fails if any run does.
 *
 *   npm run test:repeat
 *
 * Each run is a new process, since some tests cannot be repeated in their own. Runs overlap, so that each has a busy machine.
 */
import { execFile } from 'node:child_process'
import { join, relative } from 'node:path'
import { promisify } from 'node:util'
import { changedTests } from './changed-tests.mjs'

/** A test that fails one time in three passes all of them once in 130 tries. */
const RUNS = 12
const CONCURRENT_RUNS = 2
/** No run begins that would end later, going by the one before it. */
const BUDGET_MS = 120_000

const ROOT = join(import.meta.dirname, '../..')

function vitest(command, ...args) {
  const all = ['node_modules/vitest/vitest.mjs', command, '--project=unit-quick*', ...args]
  return promisify(execFile)(process.execPath, all, { cwd: ROOT, maxBuffer: Infinity })
}

const listed = JSON.parse((await vitest('list', '--filesOnly', '--json')).stdout)
const quickFiles = listed.map(({ file }) => relative(ROOT, file).replaceAll('\\', '/'))
const files = changedTests(quickFiles, ROOT)
let started = 0
let failure

async function repeat() {
  let lastMs = 0
  while (started < RUNS && !failure && performance.now() + lastMs < BUDGET_MS) {
    started++
    const startedAt = performance.now()
    await vitest('run', '--reporter=minimal', '--bail=1', ...files).catch((error) => (failure ??= error))
    lastMs = performance.now() - startedAt
  }
}

if (files.length > 0) await Promise.all(Array.from({ length: CONCURRENT_RUNS }, repeat))
if (failure) {
  console.log(failure.stdout, failure.stderr)
  process.exitCode = 1
}
console.log(`${started} runs of ${files.length} changed test files: ${failure ? 'one failed' : 'all passed'}`)
