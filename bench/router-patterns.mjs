/** A pattern with 20 `**` against inputs that almost match: the worst case for a backtracking matcher. */

import { compilePattern } from '../dist/router.js'

export default {
  section: 'Router',
  sampling: { rounds: 3, warmups: 6, samples: 7 },
  prepare,
  rows: [
    {
      title: 'Pattern with 20 `**`, 2,000 segments, per segment',
      unit: 'ns',
      subject: { name: '2,000 segments', segments: 2000 },
      baselines: [{ name: '200 segments', segments: 200, matches: 2000 }],
    },
  ],
}

async function prepare({ segments, matches = 200 }) {
  const { match } = compilePattern(`${'**.a.b.'.repeat(20)}c`)
  const inputs = Array.from({ length: 8 }, (_, i) => `${'a.b.'.repeat(segments / 2)}d${i}`)
  if (!match(`${'a.b.'.repeat(segments / 2)}c`)) throw new Error('the pattern matches nothing')
  return {
    async sample() {
      let found = 0
      const start = performance.now()
      for (let i = 0; i < matches; i++) if (match(inputs[i % inputs.length])) found++
      const took = performance.now() - start
      if (found > 0) throw new Error(`${found} matches of none`)
      return (took * 1e6) / matches / segments
    },
  }
}
