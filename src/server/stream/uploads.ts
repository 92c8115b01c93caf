/*
 * Buffers request bodies within a budget. If memory is short, the largest unfinished upload is refused: a few stalled ones cannot lock
 * out everybody else.
 */

import { asBytes } from './as-bytes.ts'
import { joinBytes } from './join-bytes.ts'

export interface RequestBody {
  // `Uint8Array<ArrayBuffer>`, in a form that TypeScript 5.6 can read.
  readonly bytes: ReturnType<typeof Uint8Array.of>
  /** The application read the body first, so `bytes` is empty. */
  readonly wasUsed: boolean
}

type UploadRefusal = 'request_too_large' | 'unavailable'

interface Upload {
  readonly reader: ReadableStreamDefaultReader<Uint8Array> | undefined
  cost: number
  refusal?: UploadRefusal
}

/** Memory of a chunk beside its bytes. */
const CHUNK_COST = 256

export class Uploads {
  readonly #maxRequestBytes: number
  readonly #budget: () => number
  readonly #unfinished = new Set<Upload>()
  #cost = 0

  /** `budget` returns how many bytes all bodies together may take at the moment. */
  constructor(maxRequestBytes: number, budget: () => number) {
    this.#maxRequestBytes = maxRequestBytes
    this.#budget = budget
  }

  /** Calls back with the whole body, which is counted until the callback settles. Rejects if the upload fails. */
  async with<T>(
    request: Request,
    callback: (body: RequestBody) => T | Promise<T>,
    onChunk?: (chunk: Uint8Array) => void,
  ): Promise<T | UploadRefusal> {
    if (Number(request.headers.get('content-length')) > this.#maxRequestBytes) return 'request_too_large'
    const wasUsed = request.bodyUsed
    const upload: Upload = { reader: wasUsed ? undefined : request.body?.getReader(), cost: 0 }
    this.#unfinished.add(upload)
    try {
      const bytes = await this.#read(upload, onChunk)
      return typeof bytes === 'string' ? bytes : await callback({ bytes, wasUsed })
    } finally {
      this.#forget(upload)
    }
  }

  async #read(
    upload: Upload,
    onChunk?: (chunk: Uint8Array) => void,
  ): Promise<RequestBody['bytes'] | UploadRefusal> {
    const chunks: Uint8Array<ArrayBuffer>[] = []
    let length = 0
    while (upload.reader && !upload.refusal) {
      const { done, value } = await upload.reader.read()
      if (done || upload.refusal) break
      const bytes = asBytes(value)
      length += bytes.length
      if (length > this.#maxRequestBytes) {
        this.#refuse(upload, 'request_too_large')
        break
      }
      // A copy, since the source may reuse its buffer.
      const chunk = new Uint8Array(bytes)
      chunks.push(chunk)
      onChunk?.(chunk)
      this.#charge(upload, chunk.length + CHUNK_COST)
    }
    this.#unfinished.delete(upload)
    return upload.refusal ?? joinBytes(chunks, length)
  }

  #charge(upload: Upload, cost: number): void {
    upload.cost += cost
    this.#cost += cost
    // A single body of the permitted size always fits.
    const budget = Math.max(this.#budget(), this.#cost === upload.cost ? 2 * this.#maxRequestBytes : 0)
    if (this.#cost <= budget) return
    let largest = upload
    for (const other of this.#unfinished) if (other.cost > largest.cost) largest = other
    this.#refuse(largest, 'unavailable')
  }

  #refuse(upload: Upload, refusal: UploadRefusal): void {
    upload.refusal = refusal
    upload.reader?.cancel().catch(() => {})
    this.#forget(upload)
  }

  #forget(upload: Upload): void {
    this.#unfinished.delete(upload)
    this.#cost -= upload.cost
    upload.cost = 0
  }
}
