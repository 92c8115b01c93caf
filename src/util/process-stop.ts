/**
 * The key of a method on the `readable` of `spawnAgent`. It stops the process like `cancel`, but resolves only once that has exited.
 * The symbol is registered, so that the ESM and CommonJS builds share it.
 */
export const STOP_PROCESS: unique symbol = Symbol.for('resumable-bus.stopProcess')

export interface ProcessOutput extends ReadableStream<unknown> {
  readonly [STOP_PROCESS]?: () => Promise<void>
}
