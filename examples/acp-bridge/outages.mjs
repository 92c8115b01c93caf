/** Simulates a network outage for one page, which names itself in the header `Demo-Page`. A real server needs none of this. */

const DEFAULT_OUTAGE_MS = 2500
/** An HTTP/2 session also carries the request that starts the outage, whose response has this long to leave. */
const RESPONSE_MS = 50

const pageOf = (req) => req.headers['demo-page']
/** A socket, or an HTTP/2 session, which carries all requests of a browser. */
const connectionOf = (req) => req.stream?.session ?? req.socket

function reset(connection) {
  if (connection.resetAndDestroy) connection.resetAndDestroy()
  else connection.destroy()
}

export class Outages {
  #outageMs
  #offlinePages = new Set()
  /** The page and the connection of each request in progress. */
  #requests = new Set()

  constructor(outageMs = DEFAULT_OUTAGE_MS) {
    this.#outageMs = outageMs
  }

  /** Returns false, and resets the connection, if the request's page is offline. */
  admit(req, res) {
    const request = { page: pageOf(req), connection: connectionOf(req) }
    if (this.#offlinePages.has(request.page)) {
      reset(request.connection)
      return false
    }
    this.#requests.add(request)
    res.once('close', () => this.#requests.delete(request))
    return true
  }

  /** Resets the connections of the request's page. Returns how long it stays offline. */
  start(req) {
    const offline = pageOf(req)
    this.#offlinePages.add(offline)
    setTimeout(() => this.#offlinePages.delete(offline), this.#outageMs).unref()
    for (const { page, connection } of this.#requests) {
      if (page !== offline) continue
      if (connection === connectionOf(req)) setTimeout(reset, RESPONSE_MS, connection)
      else reset(connection)
    }
    return this.#outageMs
  }
}
