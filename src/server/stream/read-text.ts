/** Reads a request body. Resolves with undefined once it exceeds `maxBytes`. Rejects if it fails, is locked or cannot be decoded. */
export async function readText(
  body: ReadableStream<Uint8Array> | null | undefined,
  maxBytes: number,
  decoder = new TextDecoder(),
): Promise<string | undefined> {
  if (!body) return ''
  const reader = body.getReader()
  let text = ''
  try {
    for (let size = 0; ; ) {
      const { done, value } = await reader.read()
      if (done) return text + decoder.decode()
      size += value.length
      if (size > maxBytes) return undefined
      text += decoder.decode(value, { stream: true })
    }
  } finally {
    reader.cancel().catch(() => {})
  }
}
