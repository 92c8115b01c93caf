/** A state that differs with every event that is missing, comes twice or comes in another order. */

export interface Sum {
  readonly count: number
  readonly hash: number
}

export const sum = {
  initial: { count: 0, hash: 7 } as Sum,
  reduce: ({ count, hash }: Sum, { data }: { readonly data: unknown }): Sum => ({
    count: count + 1,
    hash: (hash * 31 + (data as number)) % 1_000_000_007,
  }),
}

export const textOf = ({ count, hash }: Sum) => `${count}:${hash}`
