import { after } from '../../util/timer.ts'

/** So that a page is right again within a second after the path is back. */
const PROBE_EVERY_MS = 700

/** Sends a request without side effects, and resolves with the response if there is one. */
type Probe = (signal: AbortSignal) => Promise<Response | undefined>

/** Any response will do, so another origin need not allow the request. */
export function headProbe(url: string): Probe {
  return (signal) => fetch(url, { method: 'HEAD', mode: 'no-cors', cache: 'no-store', signal })
}

/**
 * Probes the server repeatedly, and calls back once when it responds. The returned function ends that.
 *
 * This is for a path that has gone silent. A request that was sent into the silence stays unanswered when the path is back, and
 * a browser may also send it over an old connection that is dead as well. A probe takes no place on the server, and costs it
 * little where it is slow.
 */
export function onPathAlive(send: Probe, callback: () => void): () => void {
  let probe: AbortController | undefined
  const stop = () => {
    cancelTimer()
    probe?.abort()
  }
  const sendProbe = () => {
    cancelTimer = after(PROBE_EVERY_MS, sendProbe, 'awaited')
    // A browser opens no more than six connections to a server, so only one probe waits.
    probe?.abort()
    probe = new AbortController()
    const { signal } = probe
    send(signal).then(
      (response) => {
        if (!response || signal.aborted) return
        stop()
        callback()
      },
      () => {},
    )
  }
  let cancelTimer = after(PROBE_EVERY_MS, sendProbe, 'awaited')
  return stop
}
