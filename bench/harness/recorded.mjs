/** Completes a partial run with the figures in results.md, which is their only copy. */
import { readFileSync } from 'node:fs'
import { benchmarkFiles, loadVariants } from './benchmark.mjs'
import { FULL_RESULTS, PAGE } from './results.mjs'
import { fail } from './tools.mjs'

/** @param {{ machine: string, rows: object[] }} run */
export async function withRecorded({ machine, rows: measured }) {
  const recorded = readSections()
  const rows = []
  for (const file of benchmarkFiles()) {
    const own = measured.filter((row) => row.file === file)
    for (const { section, rows: declared } of await loadVariants(file)) {
      for (const row of declared) {
        // Titles repeat within a section, so a measured row uses up its line too.
        const cells = takeLine(recorded.get(section) ?? [], row.title)
        if (own.length > 0) continue
        if (!cells) fail(`"${row.title}" has no recorded figure. Add --only ${file}`)
        rows.push({ file, section, ...rowOf(row, cells) })
      }
    }
    rows.push(...own)
  }
  const earlier =
    rows.length > measured.length ? readFileSync(PAGE, 'utf8').match(/(?<=^- )Node\.js .*/gm) : []
  return { machines: [...new Set([...earlier, machine])], rows }
}

/** The cells of each table row, by section. */
function readSections() {
  const sections = readFileSync(FULL_RESULTS, 'utf8').split(/^## /m).slice(1)
  return new Map(
    sections.map((text) => {
      const [name, ...lines] = text.split('\n')
      return [
        name,
        lines.filter((line) => line.startsWith('| ')).map((line) => line.slice(2, -2).split(' | ')),
      ]
    }),
  )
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
