/**
 * The pages that watch, and what their buttons do to them. A page names itself and which of its readers asks in the query, so
 * that a reconnect is known to be the same client.
 */

/** What a page reads with; the first is meant where a client does not say. */
export const READERS = ['eventsource', 'store']

const FORGET_AFTER_MS = 60_000

export class Clients {
  #clients = new Map()
  /** page → its number. */
  #pages = new Map()
  #numbered = 0

  /** The client that is this reader of this page, made at its first request. */
  of(page, reader) {
    const key = `${page}/${reader}`
    let client = this.#clients.get(key)
    if (client === undefined) {
      if (!this.#pages.has(page)) this.#pages.set(page, ++this.#numbered)
      client = { key, page, reader, isAway: false, isSilent: false }
      this.#clients.set(key, client)
    }
    return client
  }

  #forget({ key, page }) {
    this.#clients.delete(key)
    if (this.ofPage(page).length === 0) this.#pages.delete(page)
  }

  ofPage(page) {
    return [...this.#clients.values()].filter((client) => client.page === page)
  }

  /** A connection of this client begins, and replaces the one before. */
  connected(client, path, response) {
    clearTimeout(client.forget)
    client.path = path
    client.response = response
    client.isSilent = false
    client.subscription = undefined
    path.once('close', () => {
      // After a reset, `client.path` is already cleared.
      if (client.response === response) client.subscription = undefined
    })
    path.onBrowserGone(() => {
      if (client.path !== path) return
      client.path = undefined
      client.isSilent = false
      client.forget = setTimeout(() => this.#forget(client), FORGET_AFTER_MS).unref()
    })
  }

  /**
   * The bus as `serveSse` sees it for one client, so that the chart knows whose backlog is whose. Everything but
   * `subscribe` goes straight to the bus.
   */
  watch(bus, client) {
    return new Proxy(bus, {
      get(target, key) {
        if (key === 'subscribe') {
          return (options) => {
            client.subscription = target.subscribe(options)
            return client.subscription
          }
        }
        const value = Reflect.get(target, key, target)
        return typeof value === 'function' ? value.bind(target) : value
      },
    })
  }

  /** Resets the connection: no end of the body, no goodbye. The browser comes back by itself. */
  cut(client) {
    client.path?.cut()
  }

  /** Its connection stays open at both ends, and nothing passes any more. New connections work. */
  silence(client) {
    if (client.path === undefined) return
    client.isSilent = true
    client.path.die()
  }

  /** Whole blocks, so that they fit between those of the stream. */
  write(client, blocks) {
    if (client.path !== undefined && !client.response.writableEnded) client.response.write(blocks)
  }

  /** Cuts, and turns every reconnect away until the event after the client's cursor has left the ring. */
  turnAway(client) {
    client.isAway = true
    this.cut(client)
  }

  /** Whether a request with this `Last-Event-ID` is still turned away. */
  isTurnedAway(client, cursor, bus) {
    if (!client.isAway) return false
    const [, epoch, id] = /^([\w-]+):(\d+)$/.exec(cursor ?? '') ?? []
    client.isAway = epoch === bus.epoch && Number(id) + 1 >= bus.earliestAvailableId
    return client.isAway
  }

  /** The readers of a page that are turned away, and those whose path has died. */
  troubles(page) {
    const readers = (test) =>
      this.ofPage(page)
        .filter(test)
        .map(({ reader }) => reader)
    return { away: readers(({ isAway }) => isAway), silent: readers(({ isSilent }) => isSilent) }
  }

  /** One line of the chart per client that the server has a stream for. */
  describe(page) {
    const connected = [...this.#clients.values()].filter((client) => client.subscription !== undefined)
    return connected.map((client) => ({
      page: this.#pages.get(client.page),
      reader: client.reader,
      you: client.page === page,
      queued: client.subscription.queued,
      isSilent: client.isSilent,
    }))
  }

  /** Ends what is left of dead paths: neither end would. */
  close() {
    for (const client of this.#clients.values()) {
      if (client.isSilent) this.cut(client)
    }
  }
}
