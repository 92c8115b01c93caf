/** The errors of waits, handlers and routers. Each has a `code`, since a class of one bundle is unknown to another. */

/** No reply arrived before the timeout. */
export class AwaitTimeoutError extends Error {
  readonly code = 'await_timeout'

  constructor(type: string, timeoutMs: number) {
    super(`no event ${type} within ${timeoutMs} ms`)
    this.name = 'AwaitTimeoutError'
  }
}

/** Something was used, or waited for, after its end. */
export function stoppedError(what: string): Error {
  return Object.assign(new Error(`${what} is stopped`), { code: 'stopped' })
}

/** Named like the errors of the platform's own aborts. Its cause is the signal's reason. */
export function abortError({ reason }: AbortSignal): Error {
  const error = new Error('the wait was aborted', { cause: reason })
  return Object.assign(error, { name: 'AbortError', code: 'aborted' })
}

export function invalidPattern(message: string): TypeError {
  return Object.assign(new TypeError(message), { code: 'invalid_pattern' })
}
