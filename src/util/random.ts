/** Falls back to `Math.random` where there is no `crypto`, as in React Native. Pages on plain HTTP have no `randomUUID`. */
export function randomHex(byteCount: number): string {
  const bytes = new Uint8Array(byteCount)
  const random = globalThis.crypto?.getRandomValues?.(bytes) ?? bytes.map(() => Math.random() * 256)
  return Array.from(random, (byte) => byte.toString(16).padStart(2, '0')).join('')
}
