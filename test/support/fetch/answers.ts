/** Handlers whose answers a test writes by hand. */

/** One call of the handler. */
export class HandlerCall {
  readonly request: Request
  isCancelled = false
  /** How often the body was asked for more. */
  pulls = 0
  readonly response: Response
  #controller!: ReadableStreamDefaultController<Uint8Array>

  constructor(request: Request, init?: ResponseInit) {
    this.request = request
    const body = new ReadableStream<Uint8Array>({
      start: (controller) => {
        this.#controller = controller
      },
      pull: () => {
        this.pulls++
      },
      cancel: () => {
        this.isCancelled = true
      },
    })
    this.response = new Response(body, init)
  }

  write(text: string): void {
    this.#controller.enqueue(new TextEncoder().encode(text))
  }

  end(): void {
    this.#controller.close()
  }

  fail(): void {
    this.#controller.error(new Error('the model is gone'))
  }
}

/** A handler that remembers its calls. */
export function scripted(init?: ResponseInit) {
  const calls: HandlerCall[] = []
  const handler = (request: Request) => {
    const call = new HandlerCall(request, init)
    calls.push(call)
    return call.response
  }
  return { calls, handler }
}

/** Reads a body piece by piece, as text. */
export function textReader({ body }: Response) {
  const reader = (body as ReadableStream<Uint8Array>).getReader()
  const decoder = new TextDecoder()
  return {
    /** The next piece, or undefined after the last one. */
    async next(): Promise<string | undefined> {
      const { done, value } = await reader.read()
      return done ? undefined : decoder.decode(value, { stream: true })
    },
    cancel: () => reader.cancel(),
  }
}

/** The code that a promise rejects with. */
export async function codeOf(promise: Promise<unknown>): Promise<unknown> {
  return promise.then(
    (value) => `settled with ${value}`,
    (error) => error.code ?? error,
  )
}
