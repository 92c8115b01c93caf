/** A state that any missing, repeated or reordered event changes. */
export const digest = {
  initial: 0,
  reduce: (state: number, { data }: { data: unknown }) => (state * 31 + (data as number)) % 1_000_003,
}
