/* Bytes as text, for logs that store JSON. */

export function toBase64(bytes: Uint8Array): string {
  return btoa(toBinaryString(bytes))
}

/** One character for each byte. */
export function toBinaryString(bytes: Uint8Array): string {
  let text = ''
  // In pieces, since a call with more than about 100,000 arguments overflows the stack.
  for (let at = 0; at < bytes.length; at += 8192) {
    text += Reflect.apply(String.fromCharCode, undefined, bytes.subarray(at, at + 8192))
  }
  return text
}

export function fromBase64(text: string): Uint8Array<ArrayBuffer> {
  const characters = atob(text)
  const bytes = new Uint8Array(characters.length)
  // `Uint8Array.from` takes 17 times as long.
  for (let at = 0; at < bytes.length; at++) bytes[at] = characters.charCodeAt(at)
  return bytes
}
