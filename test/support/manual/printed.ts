/** The recipes of the manual, as printed. */

import { readFileSync } from 'node:fs'
import { transformSync } from 'esbuild'
import { fencesOf } from '../../package/support/readme.ts'

export function textOfPage(page: string): string {
  return readFileSync(new URL(`../../../docs/${page}`, import.meta.url), 'utf8')
}

function fencesOfPage(page: string) {
  return fencesOf(page, textOfPage(page))
}

/** A file of `examples/recipes`. */
export function recipeFile(path: string): string {
  return readFileSync(new URL(`../../../examples/recipes/${path}`, import.meta.url), 'utf8')
}

/** The fence that is marked as this file. */
export function printedCode(page: string, file: string): string {
  const fence = fencesOfPage(page).find(
    ({ directive }) => directive.kind === 'file' && directive.file === file,
  )
  if (!fence) throw new Error(`docs/${page} has no file ${file}`)
  return `${fence.text}\n`
}

/** The first fence that contains this text. */
export function printedWith(page: string, text: string): string {
  const fence = fencesOfPage(page).find((one) => one.text.includes(text))
  if (!fence) throw new Error(`docs/${page} has no code with ${text}`)
  return `${fence.text}\n`
}

/** The code spans of the first table row whose first cell is this text. */
export function printedRow(page: string, firstCell: string): string[] {
  const lines = textOfPage(page).split('\n')
  const row = lines.find((line) => line.startsWith(`| ${firstCell} |`))
  if (!row) throw new Error(`docs/${page} has no row for ${firstCell}`)
  return [...row.matchAll(/`([^`]+)`/g)].map(([, code]) => code as string)
}

/** The SQL fence that begins with this text. */
export function printedSql(page: string, beginning: string): string {
  const fence = fencesOfPage(page).find(
    ({ language, text }) => language === 'sql' && text.startsWith(beginning),
  )
  if (!fence) throw new Error(`docs/${page} has no SQL that begins with ${beginning}`)
  return fence.text
}

/** Evaluates a file and returns its exports. `modules` has its imports, so the tests need no build. */
export function importPrinted<Exports>(
  page: string,
  file: string,
  modules: Record<string, object> = {},
): Exports {
  return evaluate(printedCode(page, file), modules)
}

/** Like `importPrinted`, for code that is not marked as a file. */
export function evaluate<Exports>(source: string, modules: Record<string, object>): Exports {
  const { code } = transformSync(source, { loader: 'ts', format: 'cjs' })
  const module = { exports: {} }
  new Function('module', 'require', code)(module, (name: string) => modules[name])
  return module.exports as Exports
}
