import { describe, expect, test } from 'vitest'
import { runtime, SKIPPED } from './installed.ts'
import { runUnitTests } from './unit-tests.ts'

/** The SQLite that each runtime has of its own. Node 20 has none, and uses libsql in the everyday tests. */
const LIBRARIES = { 'node-22': 'node:sqlite', 'node-26': 'node:sqlite', bun: 'bun:sqlite' }

describe.skipIf(SKIPPED !== undefined)('a bus in a file', () => {
  test.each(Object.entries(LIBRARIES))(
    'under %s, on %s, has the contract of every bus, and survives restarts',
    async (name, library) => {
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
        ].map((name) => `test/backends/sqlite/${name}.`),
      ]
      const passed = await runUnitTests(runtime(name), files)
      expect(passed.some((title) => title.startsWith(`with ${library}`))).toBe(true)
    },
    300_000,
  )
})
