/* The `fetch` that `checkConsumer` gives a consumer. It records each request, and stops a consumer that loops forever. */

import type { Fault } from './faulty-fetch.ts'
import { nextTurn, type Trial } from './property.ts'
import { countOf } from './values.ts'
import { Violation } from './violation.ts'

const SPARE_READS = 100
const MAX_OTHER_REQUESTS = 1000

/** `serverFor` returns what serves the nth request, from 1, and applies the nth of the `faults`. */
export function streamFetch(
  serverFor: (request: number) => typeof fetch,
  faults: readonly (Fault | undefined)[],
  maxRequests: number,
  trial: Trial,
): typeof fetch {
  let requests = 0
  return async (input, init) => {
    const fault = faults[requests++]
    if (requests > maxRequests)
      trial.fail(new Violation('hung', 'the consumer keeps reconnecting after the stream has ended'))
    // A 204 stops most abandoned consumers. Any other is left waiting, or its loop could starve the event loop.
    if (requests > 2 * maxRequests) return new Promise<never>(() => {})
    if (trial.isOver || requests > maxRequests) return new Response(null, { status: 204 })
    const send = serverFor(requests)
    const cursor = new Headers(init?.headers ?? (input as Request).headers).get('last-event-id')
    trial.step(`request ${requests}${cursor ? ` with Last-Event-ID ${cursor}` : ''}: ${describeFault(fault)}`)
    return limitReads(await send(input, init), trial)
  }
}

export function withOtherRoutes(
  fetchStream: typeof fetch,
  respond: (request: Request) => Response | undefined | PromiseLike<Response | undefined>,
  trial: Trial,
): typeof fetch {
  let requests = 0
  return async (input, init) => {
    const request = new Request(
      (input as Request)?.headers ? (input as Request).clone() : new URL(`${input}`, 'http://localhost'),
      init,
    )
    let response: Response | undefined
    try {
      response = await respond(request)
    } catch (error) {
      // The consumer would take it for a network error, and retry.
      trial.fail(error)
      throw error
    }
    if (response === undefined) return fetchStream(input, init)
    if (++requests > MAX_OTHER_REQUESTS)
      trial.fail(new Violation('hung', 'the consumer keeps sending requests'))
    // Events may be published while the response is on its way.
    await nextTurn()
    if (trial.isOver) return new Promise<never>(() => {})
    trial.step(`respond to ${request.method} ${new URL(request.url).pathname}`)
    return response
  }
}

/** A loop that ignores `done` or a read error never yields to the event loop, so the timeout could not stop it. */
function limitReads(response: Response, trial: Trial): Response {
  const { body } = response
  if (!body) return response
  const getReader = body.getReader.bind(body)
  let emptyReads = 0
  body.getReader = (() => {
    const reader = getReader()
    const read = reader.read.bind(reader)
    reader.read = async () => {
      if (++emptyReads > SPARE_READS) {
        trial.fail(new Violation('hung', 'the consumer keeps reading after the body has ended or failed'))
        return new Promise<never>(() => {})
      }
      const result = await read()
      if (!result.done) emptyReads = 0
      return result
    }
    return reader
  }) as typeof getReader
  return response
}

function describeFault(fault: Fault | undefined): string {
  if (!fault) return 'no fault'
  return fault.kind === 'status'
    ? `status ${fault.status}`
    : `${fault.kind} after ${countOf(fault.afterBytes, 'byte')}`
}
