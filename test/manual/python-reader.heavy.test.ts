/** A Python reader that follows Wire formats, checked by the example of the testing guide. */

import * as childProcess from 'node:child_process'
import * as events from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import * as http from 'node:http'
import { join } from 'node:path'
import * as util from 'node:util'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import * as node from '../../src/server/node/index.ts'
import * as testing from '../../src/testing/index.ts'
import { temporaryFolder } from '../hosts/support.ts'
import { evaluate, printedWith } from '../support/manual/printed.ts'

const READER = readFileSync(join(import.meta.dirname, 'reader.py'), 'utf8')

const hasPython = childProcess.spawnSync('python3', ['--version']).status === 0
if (!hasPython) console.warn('Skipped "a Python reader": install python3')

async function check(reader: string): Promise<void> {
  const file = join(await temporaryFolder(), 'reader.py')
  writeFileSync(file, reader)
  const printed = printedWith('guides/testing.md', 'reader.py')
    .replace("'reader.py'", JSON.stringify(file))
    .replace('timeout: 30_000', '$&, seed: 1, numRuns: 30, endOnFailure: true')
    .replace('await checkConsumer', 'export const check = checkConsumer')
  return evaluate<{ check: Promise<void> }>(printed, {
    'node:child_process': childProcess,
    'node:events': events,
    'node:http': http,
    'node:util': util,
    'fast-check': fc,
    'resumable-bus/node': node,
    'resumable-bus/testing': testing,
  }).check
}

describe.skipIf(!hasPython)('a Python reader', () => {
  test('passes', () => check(READER))

  test('fails once it keeps the ID of an incomplete event', async () => {
    const eager = READER.replace(/( +)block\[field\] = value/, '$&\n$1if field == "id": yield {"id": value}')
    await expect(check(eager)).rejects.toThrow('mismatch')
  })
})
