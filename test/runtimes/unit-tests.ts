import { execFile } from 'node:child_process'
import { mkdtempDisposable, readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect } from 'vitest'

const ROOT = join(import.meta.dirname, '../..')
/** One worker, because the calling test has only one worker's share of the machine. */
const VITEST = [join(ROOT, 'node_modules/vitest/vitest.mjs'), 'run', '--project=unit*', '--maxWorkers=1']

interface Report {
  readonly success: boolean
  readonly testResults: {
    readonly assertionResults: {
      readonly fullName: string
      readonly status: string
      readonly failureMessages?: string[]
    }[]
  }[]
}

/** Runs unit tests in another runtime, asserts that all pass, and returns their names. */
export async function runUnitTests(binary: string, files: readonly string[]): Promise<string[]> {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'resumable-bus-report-'))
  const file = join(folder.path, 'report.json')
  const args = [...VITEST, '--reporter=json', `--outputFile=${file}`, ...files]
  // The report says more about a failure than the exit code.
  await promisify(execFile)(binary, args, { cwd: ROOT, maxBuffer: 2 ** 26 }).catch(() => {})
  const report = JSON.parse(await readFile(file, 'utf8')) as Report
  const results = report.testResults.flatMap(({ assertionResults }) => assertionResults)
  const failed = results.filter(({ status }) => status !== 'passed')
  expect(failed.map(({ fullName, failureMessages }) => `${fullName}: ${failureMessages}`)).toEqual([])
  expect(report.success).toBe(true)
  return results.map(({ fullName }) => fullName)
}
