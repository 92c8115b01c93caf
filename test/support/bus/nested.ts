/** The JSON of `depth` arrays, one inside the other. */
export function nestedJson(depth: number): string {
  return '['.repeat(depth) + ']'.repeat(depth)
}

export function nested(depth: number): unknown {
  return JSON.parse(nestedJson(depth))
}
