/** A recipe must work when it is copied, so it may use no name that only a test or its page supplies. */

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript-5'
import { expect, test } from 'vitest'
import { compile, textOf } from './support/compile.ts'
import { ROOT } from './support/project.ts'

const FOLDER = join(ROOT, 'examples/recipes')
const files = readdirSync(FOLDER, { recursive: true, encoding: 'utf8' })
  .filter((file) => /\.(tsx?|mjs)$/.test(file))
  .map((file) => join(FOLDER, file))

/** The globals of runtimes and frameworks whose types this compilation lacks. */
const GLOBALS = /\b(Deno|Express)\b/

test('no recipe merely declares a name', () => {
  const declarations = files.flatMap(
    (file) => readFileSync(file, 'utf8').match(/^\s*(export )?declare (?!global)\w+ \w+/gm) ?? [],
  )
  expect(declarations.filter((declaration) => !GLOBALS.test(declaration))).toEqual([])
})

test('every recipe defines or imports the names that it uses', () => {
  const options = {
    allowJs: true,
    checkJs: true,
    jsx: ts.JsxEmit.Preserve,
    moduleDetection: ts.ModuleDetectionKind.Force,
  }
  const faults = compile({ directory: ROOT, files, resolution: 'bundler', nodeTypes: true, options })
  // Other tests check the types, with each recipe's libraries installed.
  const missing = faults.filter(
    ({ message }) => /^(Cannot find name|No value exists in scope)/.test(message) && !GLOBALS.test(message),
  )
  expect(missing.map(textOf)).toEqual([])
})
