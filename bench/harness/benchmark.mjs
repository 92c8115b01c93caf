/**
 * Every `.mjs` file in `bench/` default-exports a benchmark, or an array of its variants.
 *
 * @typedef {object} Benchmark
 * @property {string} section Heading in the report.
 * @property {Sampling} sampling
 * @property {(contender: Contender) => Promise<{ sample(): Promise<unknown> }>} prepare Runs in the contender's process and
 *   receives its fields on top of `options`, and `isQuick` in a smoke test. `sample` measures once, and throws if a delivery is wrong.
 * @property {Row[]} rows
 * @property {object} [options] Defaults for all contenders.
 * @property {string[]} [execArgv] Node.js flags for the contenders.
 * @property {number} [timeoutMs] Limit for preparing, and for each sample. Default: 120,000.
 * @property {boolean} [needsRedis] Provides a server at `process.env.REDIS_URL`.
 *
 * @typedef {object} Sampling
 * @property {number} rounds Fresh processes per contender. JIT results vary more between processes than between samples.
 * @property {number} warmups Discarded samples per process.
 * @property {number} samples Recorded samples per process.
 *
 * @typedef {object} Row
 * @property {string} title
 * @property {string} unit
 * @property {Contender} subject
 * @property {Contender[]} [baselines]
 * @property {(sample: any) => number} [pick] Selects the value if a sample holds several.
 * @property {boolean} [higherIsBetter]
 * @property {boolean} [isHeadline] Repeats the row at the top of the page, so its title must stand alone.
 * @property {number} [offered] Plots the row at this load in its section's chart, which `chart.mjs` lists.
 *
 * @typedef {{ name: string } & Record<string, unknown>} Contender Rows that share a contender object share its samples.
 */
import { readdirSync } from 'node:fs'

const folder = new URL('..', import.meta.url)

/** @returns {string[]} */
export function benchmarkFiles() {
  return readdirSync(folder)
    .filter((file) => file.endsWith('.mjs'))
    .sort()
}

/** @type {(file: string) => Promise<Benchmark[]>} */
export async function loadVariants(file) {
  const module = await import(new URL(file, folder))
  return [module.default].flat()
}

/** @type {(benchmark: Benchmark) => Contender[]} */
export function contendersOf({ rows }) {
  return [...new Set(rows.flatMap(({ subject, baselines = [] }) => [subject, ...baselines]))]
}
