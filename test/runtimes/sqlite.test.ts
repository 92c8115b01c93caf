import { describe, expect, test } from 'vitest'
import { runtime, SKIPPED } from './installed.ts'
import { runUnitTests } from './unit-tests.ts'

describe.skipIf(SKIPPED !== undefined)('a bus in a file', () => {
  test('under Bun, on bun:sqlite, has the contract of every bus, and survives restarts', async () => {
    // Prefixes, so that a file is found in either tier.
    const files = [
      'test/conformance/sqlite.test.ts',
      ...[
        'faults',
        'guest',
        'unusable-events',
        'losses',
        'opening',
        'restart',
        'sharing',
        'states',
        'trim',
        'age',
        'publish-in',
        'closing',
        'locks',
      ].map((name) => `test/backends/sqlite/${name}.`),
    ]
    const passed = await runUnitTests(runtime('bun'), files)
    expect(passed.some((title) => title.startsWith('with bun:sqlite'))).toBe(true)
  }, 300_000)
})
