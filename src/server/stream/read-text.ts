import { printUnhandled } from '../../util/print-unhandled.ts'

/** Reads the body of a request. Resolves with undefined once it exceeds `maxBytes`. Rejects if it fails or is locked. */
export async function readText(
  request: Pick<Request, 'body' | 'bodyUsed'> | undefined,
  maxBytes: number,
): Promise<string | undefined> {
  if (!request?.body) return ''
  printIfRead(request)
  const decoder = new TextDecoder()
  const reader = request.body.getReader()
  let text = ''
  try {
    for (let size = 0; ;) {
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

/** A body that was already read is the server's mistake. */
export function printIfRead({ body, bodyUsed }: Pick<Request, 'body' | 'bodyUsed'>): void {
  if (!bodyUsed && !body?.locked) return
  printUnhandled(
    'a request was refused because its body had already been read. Mount the route before the middleware that reads it, or read a clone of the request',
  )
}
