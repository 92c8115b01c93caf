/** Replaces the global `fetch`, since a client with the `fetch` option sends no probes. */

import { onTestFinished, vi } from 'vitest'

export function silentNetwork(handle: (request: Request) => Response | Promise<Response>) {
  const lost: { method: string | undefined; at: number }[] = []
  let silentUntil = 0
  let outages = 0
  vi.stubGlobal('fetch', async (url: string, init: RequestInit) => {
    if (performance.now() < silentUntil) {
      lost.push({ method: init.method, at: performance.now() })
      return new Promise((_, reject) =>
        init.signal?.addEventListener('abort', () => reject(init.signal?.reason)),
      )
    }
    const outagesBefore = outages
    const response = await handle(new Request(url, init))
    const link = new TransformStream({
      transform(chunk, controller) {
        if (outages === outagesBefore) controller.enqueue(chunk)
      },
    })
    return new Response(response.body?.pipeThrough(link), response)
  })
  onTestFinished(() => void vi.unstubAllGlobals())
  return {
    /** The requests that were sent during an outage. */
    lost,
    /** Open responses deliver nothing more, and requests get no response for this long. */
    goSilent(ms = Infinity) {
      outages++
      silentUntil = performance.now() + ms
    },
    /** For each lost probe, the milliseconds since the request before it. */
    probeDelays: () =>
      lost.flatMap(({ method, at }, n) => (method === 'HEAD' ? [at - (lost[n - 1]?.at ?? 0)] : [])),
  }
}
