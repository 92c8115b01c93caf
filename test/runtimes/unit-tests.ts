import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect } from 'vitest'

const ROOT = join(import.meta.dirname, '../..')
const VITEST = [
  join(ROOT, 'node_modules/vitest/vitest.mjs'),
  'run',
  '--project',
  'unit',
  '--project',
  'unit-clock',
]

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

/** Runs unit tests in another runtime or environment, asserts that all pass, and returns their names. */
export async function runUnitTests(
  binary: string,
  files: readonly string[],
  env: NodeJS.ProcessEnv = {},
): Promise<string[]> {
  const { stdout } = await promisify(execFile)(binary, [...VITEST, '--reporter', 'json', ...files], {
    cwd: ROOT,
    env: { ...process.env, ...env },
    maxBuffer: 2 ** 26,
  }).catch((error) => error as { stdout: string })
  const report = JSON.parse(stdout.slice(stdout.indexOf('{'))) as Report
  const results = report.testResults.flatMap(({ assertionResults }) => assertionResults)
  const failed = results.filter(({ status }) => status !== 'passed')
  expect(failed.map(({ fullName, failureMessages }) => `${fullName}: ${failureMessages}`)).toEqual([])
  expect(report.success).toBe(true)
  return results.map(({ fullName }) => fullName)
}
