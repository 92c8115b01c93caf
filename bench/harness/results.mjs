/** Writes the pages and charts from the rows of all benchmarks. */
import { writeFileSync } from 'node:fs'
import { chartsOf, toChart } from './chart.mjs'
import { toFullResults, toPage } from './report.mjs'

const PAGE = new URL('../../docs/internals/benchmarks.md', import.meta.url)
export const FULL_RESULTS = new URL('../results.md', import.meta.url)

/** @param {{ file: string, machine: string }[]} rows */
export function writeResults(rows) {
  const charts = chartsOf(rows)
  for (const chart of charts) writeFileSync(new URL(chart.file, PAGE), toChart(chart))
  writeFileSync(PAGE, toPage({ rows, charts }))
  writeFileSync(FULL_RESULTS, toFullResults(rows))
}
