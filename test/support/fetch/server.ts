/** A fetch handler behind `resumable` on a real server, and a path to it that cuts. */

import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, onTestFinished } from 'vitest'
import { type ResumableOptions, resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { toNodeHandler } from '../../../src/server/node/index.ts'
import { drawFrom, type Fate, type Place, type Way } from '../network/chaos-plan.ts'
import { type ChaosProxy, chaosProxy } from '../network/chaos-proxy.ts'

type Handler = (request: Request) => Response | Promise<Response>

/** Serves a handler on a free port, until the test is over. */
export async function serveFetch(handler: Handler): Promise<number> {
  const server = createServer(toNodeHandler(handler))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(async () => {
    const closed = new Promise((resolve) => server.close(resolve))
    server.closeAllConnections()
    await closed
  })
  return (server.address() as AddressInfo).port
}

const IN_THE_BODY: Place[] = ['behind the head', ...Array<Place>(10).fill('anywhere'), 'in a character']
// Few of them in the head: each attempt without a new byte is followed by a longer wait.
const PLACES: Place[] = [...IN_THE_BODY, 'in the head']
// After a silence, a client waits for 15 seconds: those tests have timers of their own.
const WITHOUT_RESET: Way[] = ['end', 'clean end', 'half-close', 'stall']
const WAYS: Way[] = ['reset', ...WITHOUT_RESET]

/** A path to a port that cuts each connection within `every` bytes of a body, as soon as `isCutting` is set. */
export async function cuttingProxy(port: number, every: number, seed = 1) {
  const draw = drawFrom(seed)
  const nextFate = (): Fate | undefined =>
    path.isCutting
      ? {
          place: path.places[draw(path.places.length)] as Place,
          way: path.ways[draw(path.ways.length)] as Way,
          from: draw(every),
          pieces: [1, 7, Infinity, Infinity][draw(4)] as number,
          holdMs: 0,
          delayMs: 0,
          stallMs: 1,
        }
      : undefined
  const path = { proxy: await chaosProxy(port, nextFate), isCutting: false, places: PLACES, ways: WAYS }
  return path
}

/**
 * A cutting path to a handler behind `resumable`. It cuts bodies only, until its `client` has had an answer: a POST that got none is
 * repeated only where there was one before.
 */
export async function cutPath(handler: Handler, every: number, seed = 1, options?: ResumableOptions) {
  let runs = 0
  const wrapped = resumable((request) => {
    runs++
    return handler(request)
  }, options)
  const port = await serveFetch((request) =>
    request.method === 'GET' ? wrapped.replay(request, 'chat') : wrapped(request),
  )
  const way = await cuttingProxy(port, every, seed)
  way.isCutting = true
  way.places = IN_THE_BODY
  const { proxy } = way
  const client = resumingFetch()
  return {
    url: proxy.url,
    proxy,
    /**
     * Runs what brings a page its first answer. A request to an endpoint that the page does not know yet is not repeated, and a
     * reset within the body may take the head, too, from Chromium.
     */
    async withoutReset(callback: () => Promise<unknown>): Promise<void> {
      way.ways = WITHOUT_RESET
      await callback()
      way.ways = WAYS
    },
    /** Once it has had an answer, it may also lose the head of one. */
    client: async (...request: Parameters<typeof fetch>) => {
      const response = await client(...request)
      way.places = PLACES
      return response
    },
    /** Calls of the handler. */
    get runs() {
      return runs
    },
  }
}

/**
 * Asks until so many connections were cut. `ask` checks an answer, and all of them together must be as many calls of the handler.
 * `CHAOS_CUTS` also prints what came of it.
 */
export async function askUntilCut(
  { proxy }: { proxy: ChaosProxy },
  cuts: number,
  ask: () => Promise<void>,
  calls: () => number,
): Promise<void> {
  let answers = 0
  do {
    // A connection that its cut has missed would be used again, and no other one opened.
    proxy.cut()
    await ask()
    answers++
  } while (proxy.cuts < cuts)
  if (process.env.CHAOS_CUTS) {
    const { currentTestName } = expect.getState()
    console.log(`${currentTestName}: ${proxy.cuts} cuts, ${answers} answers, ${calls()} calls`)
  }
  expect(calls()).toBe(answers)
}

/** Text with characters of one to four bytes, in pieces. */
export function wordsOf(count: number): string[] {
  const words = ['resume ', 'größer ', '再開する ', '🚆🌉 ', 'byte ']
  return Array.from({ length: count }, (_, index) => `${index} ${words[index % words.length]}`)
}
