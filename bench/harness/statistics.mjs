/**
 * Reduces a row's samples to medians. A ratio is the median over pairs of samples from the same pass, which is more stable
 * than the ratio of two medians when machine speed drifts.
 * @param {import('./benchmark.mjs').Row} row
 * @param {Map<import('./benchmark.mjs').Contender, unknown[]>} samples
 */
export function summarize({ title, unit, subject, baselines = [], pick = (sample) => sample }, samples) {
  function valuesOf(contender) {
    const values = samples.get(contender).map(pick)
    if (!values.every(Number.isFinite)) throw new Error(`${title}: ${contender.name} did not return a number`)
    return values
  }

  const own = valuesOf(subject)
  return {
    title,
    unit,
    ...distribution(own),
    baselines: baselines.map((baseline) => {
      const values = valuesOf(baseline)
      const ratios = own.map((value, i) => value / values[i])
      return { name: baseline.name, ...distribution(values), ratio: distribution(ratios).median }
    }),
  }
}

function distribution(values) {
  const sorted = values.toSorted((a, b) => a - b)
  const quantile = (fraction) => {
    const at = fraction * (sorted.length - 1)
    return (sorted[Math.floor(at)] + sorted[Math.ceil(at)]) / 2
  }
  return { median: quantile(0.5), quartiles: [quantile(0.25), quantile(0.75)], samples: sorted.length }
}
