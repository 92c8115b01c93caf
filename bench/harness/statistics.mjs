/**
 * Reduces a row's samples to medians and quartiles.
 * @param {import('./benchmark.mjs').Row} row
 * @param {Map<import('./benchmark.mjs').Contender, unknown[]>} samples
 */
export function summarize(
  { title, subject, baselines = [], pick = (sample) => sample, ...presentation },
  samples,
) {
  function valuesOf(contender) {
    const values = samples.get(contender).map(pick)
    if (!values.every(Number.isFinite)) throw new Error(`${title}: ${contender.name} did not return a number`)
    return values
  }

  return {
    title,
    ...presentation,
    ...distribution(valuesOf(subject)),
    baselines: baselines.map((baseline) => ({ name: baseline.name, ...distribution(valuesOf(baseline)) })),
  }
}

function distribution(values) {
  const quantile = (fraction) => quantileOf(values, fraction)
  return { median: quantile(0.5), quartiles: [quantile(0.25), quantile(0.75)], samples: values.length }
}

/** @type {(values: number[], fraction: number) => number} */
export function quantileOf(values, fraction) {
  const sorted = Float64Array.from(values).sort()
  const at = fraction * (sorted.length - 1)
  return (sorted[Math.floor(at)] + sorted[Math.ceil(at)]) / 2
}
