import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { runtime, SKIPPED } from './installed.ts'

const ROOT = join(import.meta.dirname, '../..')

/** The SQLite that each runtime has of its own. Node 20 has none, and uses libsql in the everyday tests. */
const LIBRARIES = { 'node-22': 'node:sqlite', 'node-26': 'node:sqlite', bun: 'bun:sqlite' }

interface Report {
  readonly success: boolean
  readonly numPassedTests: number
  readonly testResults: {
    readonly assertionResults: { readonly fullName: string; readonly status: string }[]
  }[]
}

describe.skipIf(SKIPPED !== undefined)('a bus in a file', () => {
  test.each(Object.entries(LIBRARIES))(
    'under %s, on %s, has the contract of every bus, and survives restarts',
    async (name, library) => {
      const vitest = [
        join(ROOT, 'node_modules/vitest/vitest.mjs'),
        'run',
        '--project',
        'unit',
        '--project',
        'unit-clock',
        '--reporter',
        'json',
      ]
      const files = [
        'test/conformance/sqlite.test.ts',
        ...['faults.clock', 'guest', 'unusable-events', 'losses', 'restart', 'sharing.clock', 'states'].map(
          (name) => `test/sqlite/${name}.test.ts`,
        ),
      ]
      const { stdout } = await promisify(execFile)(runtime(name), [...vitest, ...files], {
        cwd: ROOT,
        maxBuffer: 2 ** 26,
      }).catch((error) => error as { stdout: string })
      const report = JSON.parse(stdout.slice(stdout.indexOf('{'))) as Report
      const results = report.testResults.flatMap(({ assertionResults }) => assertionResults)
      expect(results.filter(({ status }) => status !== 'passed').map(({ fullName }) => fullName)).toEqual([])
      expect(results.some(({ fullName }) => fullName.startsWith(`with ${library}`))).toBe(true)
      expect(report.success).toBe(true)
    },
    300_000,
  )
})
