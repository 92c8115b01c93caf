/**
 * Reduces a row's samples to medians. A ratio is the median over pairs of samples from the same pass, which is more stable
 * than the ratio of two medians when machine speed drifts.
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

  const own = valuesOf(subject)
  return {
    title,
    ...presentation,
    ...distribution(own),
    baselines: baselines.map((baseline) => {
      const values = valuesOf(baseline)
      const ratios = own.map((value, i) => value / values[i])
      return { name: baseline.name, ...distribution(values), ratio: distribution(ratios).median }
    }),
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
