/** Enough to fill the time that one run spends waiting for timeouts, without causing more of them. */
const BATCH_SIZE = 6

/** Calls `run` for each seed, several at a time. */
export async function inBatches(
  seeds: readonly number[],
  run: (seed: number) => Promise<void>,
): Promise<void> {
  for (let at = 0; at < seeds.length; at += BATCH_SIZE) {
    await Promise.all(seeds.slice(at, at + BATCH_SIZE).map(run))
  }
}
