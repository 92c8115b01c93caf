import type { LogTail } from './tail.ts'

/** Like `Backend.retry`, for a reader that waits without a timeout. While many logs fail alike, it leaves the repeats to their probes. */
export function retryRead<T>(tail: LogTail, request: () => Promise<T>, signal: AbortSignal): Promise<T> {
  const { backend } = tail
  // A fatal error must reach the reader.
  const isPaced = (): boolean =>
    (tail.isPaced || backend.health.isPaced('read')) && backend.classify(backend.lastError) !== 'fatal'
  return backend.retry(request, signal, isPaced)
}
