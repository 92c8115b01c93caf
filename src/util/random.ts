/** For tokens that grant access. Throws where there is no `crypto`. Pages on plain HTTP have no `randomUUID`. */
export function secureRandomHex(byteCount: number): string {
  return toHex(crypto.getRandomValues(new Uint8Array(byteCount)))
}

/** For values that must only be unique. Falls back to `Math.random` where there is no `crypto`, as in React Native. */
export function randomHex(byteCount: number): string {
  const bytes = new Uint8Array(byteCount)
  return toHex(globalThis.crypto?.getRandomValues?.(bytes) ?? bytes.map(() => Math.random() * 256))
}

function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('')
}
