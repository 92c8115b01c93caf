/* Bytes as text, for logs that store JSON. Only servers run this, so it uses methods that the types of ES2022 lack. */

export function toBase64(bytes: Uint8Array): string {
  return (bytes as Uint8Array & { toBase64(): string }).toBase64()
}

export function fromBase64(text: string): Uint8Array<ArrayBuffer> {
  return (Uint8Array as unknown as { fromBase64: typeof fromBase64 }).fromBase64(text)
}
