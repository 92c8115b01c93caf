/** Bad input for sessions and the layers built on them. */

import { vi } from 'vitest'

export const nestedJson = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth)
export const nested = (depth: number): object => JSON.parse(nestedJson(depth))

/** The option names that warnings suggest while `run` runs. */
export function suggestionsOf(run: () => void): (string | undefined)[] {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  try {
    run()
    return warn.mock.calls.map(([text]) => /Did you mean "(\w+)"/.exec(text)?.[1])
  } finally {
    warn.mockRestore()
  }
}
