/** Writes the pages and charts of a complete run. */
import { writeFileSync } from 'node:fs'
import { chartsOf, toChart } from './chart.mjs'
import { toFullResults, toPage } from './report.mjs'

const PAGE = new URL('../../docs/internals/benchmarks.md', import.meta.url)
const FULL_RESULTS = new URL('../results.md', import.meta.url)

/** @param {{ machine: string, rows: object[] }} run */
export function writeResults({ machine, rows }) {
  const charts = chartsOf(rows)
  for (const chart of charts) writeFileSync(new URL(chart.file, PAGE), toChart(chart))
  writeFileSync(PAGE, toPage({ machine, rows, charts }))
  writeFileSync(FULL_RESULTS, toFullResults(rows))
}
