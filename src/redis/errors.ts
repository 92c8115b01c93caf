/**
 * Redis did not confirm an operation in time. It may still succeed: if Redis stores an in-flight publish, every
 * subscriber receives it. `cause` is the client's last error, if any.
 */
export class BackendUnavailableError extends Error {
  readonly code = 'backend_unavailable'

  constructor(what: string, timeoutMs: number, cause?: unknown) {
    super(
      `${what} was not confirmed by Redis within ${timeoutMs} ms`,
      cause === undefined ? undefined : { cause },
    )
    this.name = 'BackendUnavailableError'
  }
}

/** The word that an error of Redis begins with, as in `NOSCRIPT`. Empty for other errors, such as a lost connection. */
export function errorCodeOf(error: unknown): string {
  return /^[A-Z]{2,}\b/.exec(String((error as Error | undefined)?.message))?.[0] ?? ''
}
