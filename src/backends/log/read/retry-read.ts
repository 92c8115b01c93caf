import type { LogTail } from './tail.ts'

/** Like `Gateway.retry`, for a reader that waits without a timeout. While many logs fail alike, it leaves the repeats to their probes. */
export function retryRead<T>(tail: LogTail, request: () => Promise<T>, signal: AbortSignal): Promise<T> {
  const { gateway } = tail
  // A fatal error must reach the reader.
  const isPaced = (): boolean =>
    (tail.isPaced || gateway.health.isPaced('read')) && gateway.classify(gateway.lastError) !== 'fatal'
  return gateway.retry(request, signal, isPaced)
}
