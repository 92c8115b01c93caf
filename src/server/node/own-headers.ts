import type { SseStreamOptions } from '../web/options.ts'

/**
 * While Fastify shuts down, it sets `Connection: close` on each response, and `reply.getHeaders()` repeats that. The option check would
 * refuse it, and leave the hijacked request hanging.
 */
export function withoutOwnConnection<Options extends Pick<SseStreamOptions, 'headers'>>(
  options: Options,
  res: { getHeader(name: string): unknown },
): Options {
  const given = options?.headers as Record<string, unknown> | undefined
  if (!given?.connection || given.connection !== res.getHeader('connection')) return options
  // A copy of an instance would lack its methods, such as a filter.
  if (Object.getPrototypeOf(options) !== Object.prototype) return options
  const { connection, ...headers } = given
  return { ...options, headers }
}
