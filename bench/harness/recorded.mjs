/** Reads figures and their machines back from results.md, which is their only copy. */
import { readFileSync } from 'node:fs'
import { loadVariants } from './benchmark.mjs'
import { FULL_RESULTS } from './results.mjs'
import { fail } from './tools.mjs'

/** @type {(files: string[]) => Promise<object[]>} */
export async function recordedRows(files) {
  const tables = readTables()
  const rows = []
  for (const file of files) {
    for (const { section, rows: declared } of await loadVariants(file)) {
      const { machine, lines = [] } = tables.find((own) => own.file === file && own.section === section) ?? {}
      for (const row of declared) {
        // Titles repeat within a table, so each row uses up its line.
        const cells = takeLine(lines, row.title)
        if (!cells) fail(`"${row.title}" has no recorded figure. Add --only ${file}`)
        rows.push({ file, section, machine, ...rowOf(row, cells) })
      }
    }
  }
  return rows
}

/** A file has one table in each section that it has rows in. */
function readTables() {
  const tables = []
  let section
  for (const line of readFileSync(FULL_RESULTS, 'utf8').split(/\r?\n/)) {
    const [, file, machine] = line.match(/^From `(.+?)`, on (.+):$/) ?? []
    if (file) tables.push({ file, section, machine, lines: [] })
    else if (line.startsWith('## ')) section = line.slice(3)
    else if (line.startsWith('| ')) tables.at(-1).lines.push(line.slice(2, -2).split(' | '))
  }
  return tables
}

function takeLine(lines, title) {
  const at = lines.findIndex(([first]) => first === title)
  return at < 0 ? undefined : lines.splice(at, 1)[0]
}

function rowOf({ subject, baselines = [], pick, ...presentation }, [, result, comparisons = '']) {
  const others = comparisons.split('<br>')
  return {
    ...presentation,
    ...quantityOf(result),
    baselines: baselines.map(({ name }, at) => {
      if (!others[at]?.startsWith(`${name}: `))
        fail(`"${presentation.title}" has no recorded figure for ${name}`)
      return { name, ...quantityOf(others[at].slice(name.length + 2)) }
    }),
  }
}

/** Keeps the text, whose precision and range cannot be derived from a rounded figure. */
function quantityOf(text) {
  const printed = text.replace(/ \([^()]*×\)$/, '')
  return { median: Number.parseFloat(printed.replaceAll(',', '')), printed }
}
