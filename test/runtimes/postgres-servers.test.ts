import { execFileSync } from 'node:child_process'
import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { runtime, SKIPPED } from './installed.ts'
import { runUnitTests } from './unit-tests.ts'

const FILES = ['test/conformance/postgres.test.ts', 'test/postgres', 'test/compatibility']

/** Under root, the server runs as another user, who may have no access to this checkout. An installation cannot be moved. */
function serverProgram(name: string): string {
  if (process.getuid?.() !== 0) return runtime(name)
  const folder = mkdtempSync('/tmp/resumable-bus-programs-')
  onTestFinished(() => rmSync(folder, { recursive: true }))
  chmodSync(folder, 0o755)
  const env = { ...process.env, PROGRAMS_FOLDER: folder }
  execFileSync(process.execPath, [join(import.meta.dirname, 'install-conda.mjs'), name], { env })
  return join(folder, '.servers', name, 'bin/postgres')
}

describe.skipIf(SKIPPED !== undefined)('the newest PostgreSQL', () => {
  test('passes the conformance suite and the tests of the driver', { timeout: 600_000 }, async () => {
    const binary = serverProgram('postgres-18')
    expect(execFileSync(binary, ['--version'], { encoding: 'utf8' })).toContain(' 18.')
    const passed = await runUnitTests(process.execPath, FILES, { POSTGRES_SERVER: binary, DATABASE_URL: '' })
    expect(passed.some((title) => title.startsWith('PgBouncer'))).toBe(true)
  })
})
