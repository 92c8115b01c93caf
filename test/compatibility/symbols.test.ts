/** A copy that looks for a renamed key takes the feature for absent, so nothing throws. */

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { ARCHIVE, FIXTURES, RELEASES } from './fixtures.ts'

const SOURCE = join(import.meta.dirname, '../../src')

const keysIn = (code: string): string[] => code.match(/(?<=Symbol\.for\(['"])resumable-bus[^'"]*/g) ?? []

const currentKeys = readdirSync(SOURCE, { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.ts'))
  .flatMap((file) => keysIn(readFileSync(join(SOURCE, file), 'utf8')))

test.each(RELEASES)('every global symbol of %s keeps its key', (release) => {
  const archive = join(FIXTURES, release, ARCHIVE)
  // A tar archive holds its files verbatim.
  const keys = keysIn(gunzipSync(readFileSync(archive)).toString())
  expect(keys).toContain('resumable-bus.hooks')
  expect(keys.filter((key) => !currentKeys.includes(key))).toEqual([])
})
