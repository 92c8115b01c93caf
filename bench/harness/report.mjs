/** Formats a run as the Markdown of docs/benchmarks.md. */
import { availableParallelism, cpus, totalmem } from 'node:os'

/** Any other section follows these. */
const SECTION_ORDER = [
  'Event bus',
  'Memory',
  'HTTP',
  'ACP',
  'SQLite',
  'Redis',
  'PostgreSQL',
  'History',
  'Router',
]

const METHOD = `Each contender runs in its own process. After a warm-up, contenders are sampled in turn, and consumers check
what they receive. Results are medians of elapsed time unless marked CPU; network traffic uses loopback.
A "bare" baseline is minimal code without limits or error handling. Other libraries are pinned in \`bench/package.json\`.
A usual ACP session has 10 turns with 20 KB of output each.

Lower is better. Parentheses give the median ratio of paired samples: 0.5× means half the cost of the comparison.
Results below a microsecond can vary by 10% or more between runs.`

/** @returns {string} */
export function describeMachine() {
  const cpu = cpus()[0]?.model.trim() ?? 'unknown CPU'
  const memory = Math.round(totalmem() / 2 ** 30)
  return `Node.js ${process.versions.node}, ${process.platform} ${process.arch}, ${availableParallelism()} cores (${cpu}), ${memory} GiB of RAM`
}

/** @param {{ command: string, machine: string, quick: boolean, rows: object[], failed: string[] }} run */
export function toMarkdown({ command, machine, quick, rows, failed }) {
  const blocks = ['# Benchmarks', `Generated from one run of \`${command}\` on ${machine}.`, METHOD]
  if (quick) blocks.push('**Smoke test: one sample, no warm-up. Do not quote these results.**')
  if (failed.length > 0) blocks.push(`**Incomplete run. Failed: ${failed.join(', ')}.**`)
  for (const section of new Set([...SECTION_ORDER, ...rows.map((row) => row.section)])) {
    const own = rows.filter((row) => row.section === section)
    if (own.length > 0) blocks.push(`## ${section}`, table(own))
  }
  return `${blocks.join('\n\n')}\n`
}

function table(rows) {
  const headers = ['Measurement', 'Result']
  if (rows.some(({ baselines }) => baselines.length > 0)) headers.push('Compared with')
  const line = (cells) => `| ${cells.slice(0, headers.length).join(' | ')} |`
  return [line(headers), `|${'---|'.repeat(headers.length)}`, ...rows.map(cellsOf).map(line)].join('\n')
}

function cellsOf({ title, unit, median, baselines }) {
  const comparisons = baselines.map(
    (other) => `${other.name}: ${number(other.median)} ${unit} (${number(other.ratio)}×)`,
  )
  return [title, `${number(median)} ${unit}`, comparisons.join('<br>')]
}

function number(value) {
  if (value >= 100 || Number.isInteger(value)) return Math.round(value).toLocaleString('en')
  return value.toPrecision(value >= 1 ? 3 : 2)
}
