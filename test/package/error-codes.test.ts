import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ROOT } from './support/project.ts'
import { readSources } from './support/source.ts'

const read = (path: string) => readFileSync(join(ROOT, path), 'utf8')
const captures = (text: string, pattern: RegExp) =>
  [...text.matchAll(pattern)].map(([, one]) => one as string)

const UNION = 'util/error-code.ts'
const codes = captures(read(`src/${UNION}`), /^ +\| '(\w+)'$/gm)

/** Without comments, so that a code that is only mentioned does not count as used. */
const sources = readSources()
  .filter(({ path }) => path !== UNION)
  .map(({ path }) => ({ path, text: read(`src/${path}`).replace(/^\s*(\/\/|\/?\*).*$/gm, '') }))

test('the manual explains every ErrorCode, and no other code', () => {
  const firstCells = captures(read('docs/reference/errors.md'), /^\| (`.*?) \|/gm)
  const explained = new Set(firstCells.flatMap((cell) => captures(cell, /`(\w+)`/g)))
  expect(codes).toContain('invalid_argument')
  expect([...explained].sort()).toEqual([...codes].sort())
})

test('every ErrorCode is used', () => {
  expect(codes.filter((code) => !sources.some(({ text }) => text.includes(`'${code}'`)))).toEqual([])
})

test('no built-in error is created without the helper, which requires an ErrorCode', () => {
  const builtIn = /(?<![\w.])((?:Type|Range|Syntax|Aggregate)?Error|DOMException)\(/g
  expect(
    sources.flatMap(({ path, text }) => captures(text, builtIn).map((type) => `${path}: ${type}`)),
  ).toEqual([])
})

test('every error class declares a code, which the compiler checks against ErrorCode', () => {
  const classes = sources.flatMap(({ text }) =>
    captures(text, /^(?:export )?(class .* extends \w*Error\b.*)/gm),
  )
  expect(classes.length).toBeGreaterThan(5)
  expect(classes.filter((line) => !line.includes('implements CodedError'))).toEqual([])
})
