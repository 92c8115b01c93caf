/** Keeps the latest results of each benchmark file, so that the page can be regenerated after a partial run. */
import { readFileSync, writeFileSync } from 'node:fs'
import { benchmarkFiles } from './benchmark.mjs'
import { chartsOf, toChart } from './chart.mjs'
import { toFullResults, toPage } from './report.mjs'

const PAGE = new URL('../../docs/internals/benchmarks.md', import.meta.url)
const FULL_RESULTS = new URL('../results.md', import.meta.url)
/** One row per line, so that a diff shows which were measured again. */
const STORE = new URL('../results.jsonl', import.meta.url)

/**
 * Replaces the rows of the files that ran without a failure, and regenerates the pages and the charts.
 * @param {{ machine: string, rows: object[], failed: string[] }} run
 */
export function writeResults({ machine, rows: measured, failed }) {
  const stored = readFileSync(STORE, 'utf8')
    .split('\n')
    .filter(Boolean)
    .map((line) => JSON.parse(line))
  const rows = benchmarkFiles().flatMap((file) => {
    const fresh = measured.filter((row) => row.file === file).map((row) => ({ ...row, machine }))
    return fresh.length > 0 && !failed.includes(file) ? fresh : stored.filter((row) => row.file === file)
  })
  writeFileSync(STORE, rows.map((row) => `${JSON.stringify(row)}\n`).join(''))

  const charts = chartsOf(rows)
  for (const chart of charts) writeFileSync(new URL(chart.file, PAGE), toChart(chart))
  writeFileSync(PAGE, toPage({ rows, charts }))
  writeFileSync(FULL_RESULTS, toFullResults(rows))
}
