import { execFileSync } from 'node:child_process'
import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { runtime, SKIPPED } from './installed.ts'
import { runUnitTests } from './unit-tests.ts'

const FILES = ['test/conformance/postgres.test.ts', 'test/postgres', 'test/compatibility']

/** Under root, the server runs as another user, who may have no access to this checkout. */
function readableCopyOf(binary: string): string {
  const copy = mkdtempSync('/tmp/resumable-bus-programs-')
  onTestFinished(() => rmSync(copy, { recursive: true }))
  execFileSync('cp', ['-R', ...['bin', 'lib', 'share'].map((name) => join(binary, '../..', name)), copy])
  chmodSync(copy, 0o755)
  return join(copy, 'bin/postgres')
}

describe.skipIf(SKIPPED !== undefined)('the newest PostgreSQL', () => {
  test('passes the conformance suite and the tests of the driver', { timeout: 600_000 }, async () => {
    const binary = readableCopyOf(runtime('postgres-18'))
    expect(execFileSync(binary, ['--version'], { encoding: 'utf8' })).toContain(' 18.')
    const passed = await runUnitTests(process.execPath, FILES, { POSTGRES_SERVER: binary, DATABASE_URL: '' })
    expect(passed.some((title) => title.startsWith('PgBouncer'))).toBe(true)
  })
})
