/**
 * Returns a getter that creates its value on first use, once per process.
 *
 * Next.js evaluates a module several times, so the value lives on `globalThis`. And `next build` imports every route in
 * several processes, so nothing may be opened on import.
 */
export function singleton<T>(name: string, create: () => T): () => T {
  const values = globalThis as Record<symbol, T>
  return () => (values[Symbol.for(`app.${name}`)] ??= create())
}
