/** The recipe of docs/guides/presence.md, with real channels and stores. test/demo/board.test.ts runs it on Redis. */

import { readFileSync } from 'node:fs'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { connectBus, connectChannels } from '../../../src/client/index.ts'
import { createStore } from '../../../src/extensions/state/index.ts'
import { type BusLike, EventBus } from '../../../src/index.ts'
import { channelsResponse } from '../../../src/server/web/index.ts'
import { fakeBrowser } from '../../support/client/fake-browser.ts'
import { pass } from '../../support/clock.ts'
import { loadRecipe, printedFile } from '../../support/manual/presence-recipe.ts'

const ANNOUNCE_MS = 2000
const GRACE_MS = 10_000
const EXPIRY_MS = 12_000

/** Stands in for Redis. */
let shared: EventBus
let pages: { close(): void }[]

beforeEach(() => {
  vi.useFakeTimers()
  shared = new EventBus()
  pages = []
})

afterEach(() => {
  for (const page of pages) page.close()
  vi.unstubAllGlobals()
  vi.useRealTimers()
})

class Server {
  isDead = false
  isCutOff = false
  readonly #recipe = loadRecipe()
  readonly #responses = new AbortController()
  readonly #bus = {
    subscribe: (options = {}) =>
      shared.subscribe({
        ...options,
        filter: (event) => options.filter?.(event) === true && this.#hears(event.from),
      }),
    publishEphemeral: (input) =>
      this.isDead ? undefined : shared.publishEphemeral({ ...input, from: this.#id }),
  } as BusLike
  readonly #id = Math.random()

  respond(request: Request, user: string, signal: AbortSignal): Promise<Response> {
    if (this.isDead) return Promise.reject(new TypeError('fetch failed'))
    return channelsResponse(() => this.#recipe.presenceChannel(this.#bus, user), request, {
      signal: AbortSignal.any([signal, this.#responses.signal]),
    })
  }

  kill(): void {
    this.isDead = true
    this.#responses.abort()
  }

  #hears(sender: unknown): boolean {
    return !this.isCutOff || sender === this.#id
  }
}

class Page {
  /** Each different list that it has shown. */
  readonly lists: string[] = []
  readonly store
  readonly close
  polls = 0
  #route: (() => Server) | undefined
  #path = new AbortController()

  constructor(user: string, route: Server | (() => Server), longPolling?: boolean) {
    this.#route = route instanceof Server ? () => route : route
    const events = connectChannels('http://page/events', {
      longPolling,
      fetch: async (url, init) => {
        if (!this.#route) throw new TypeError('fetch failed')
        const request = new Request(url, init)
        if (request.headers.has('sse-poll') || url.includes('ssePoll')) this.polls++
        return this.#route().respond(request, user, this.#path.signal)
      },
    })
    this.close = events.close
    this.store = createStore(events.channel('presence'), loadRecipe().online)
    this.store.subscribe(() => {
      if (this.list !== this.lists.at(-1)) this.lists.push(this.list)
    })
    pages.push(this)
  }

  get list(): string {
    return [...this.store.getSnapshot()].sort().join()
  }

  disconnect(): void {
    this.#route = undefined
    this.#path.abort()
  }

  connectTo(server: Server): void {
    this.#route = () => server
    this.#path = new AbortController()
  }
}

/** Waits until all pages show the list, and clears what they showed before. */
async function settleOn(list: string, ms = ANNOUNCE_MS + 100): Promise<void> {
  await pass(ms)
  for (const page of pages) {
    if (!(page instanceof Page)) continue
    expect(page.list).toBe(list)
    page.lists.splice(0, Infinity, list)
  }
}

async function twoServers() {
  const [first, second] = [new Server(), new Server()]
  const ada = new Page('ada', first)
  await pass(700)
  const bob = new Page('bob', second)
  await settleOn('ada,bob')
  return { first, second, ada, bob }
}

/** Takes the three streams that a browser allows, so that pages opened later poll. */
function exhaustConnections(): void {
  fakeBrowser()
  vi.stubGlobal('BroadcastChannel', undefined)
  for (let count = 0; count < 3; count++) {
    pages.push(connectBus('http://page/other', { fetch: () => new Promise(() => {}) }))
  }
}

describe('the presence recipe', () => {
  test('has the same reducer as the board example', () => {
    const example = new URL('../../../examples/board/public/online.js', import.meta.url)
    expect(readFileSync(example, 'utf8')).toBe(printedFile('online.mjs'))
  })

  test('lists an arrival immediately, whatever the name', async () => {
    const { first, bob } = await twoServers()
    for (const name of ['constructor', '__proto__']) new Page(name, first)
    await pass(50)
    expect(bob.list).toBe('__proto__,ada,bob,constructor')
  })

  test.each([0, 500, 1000, 1500, 1850])(
    'removes a user between the grace time and the expiry (+%i ms)',
    async (ms) => {
      const { ada, bob } = await twoServers()
      await pass(ms)
      bob.close()
      await pass(GRACE_MS)
      expect(ada.list).toBe('ada,bob')
      await pass(EXPIRY_MS - GRACE_MS)
      expect(ada.lists).toEqual(['ada,bob', 'ada'])
    },
  )

  test.each(['first', 'second'] as const)(
    'keeps a user until the last tab is closed (%s server)',
    async (where) => {
      const scene = await twoServers()
      const tab = new Page('bob', scene[where])
      await pass(100)
      scene.bob.close()
      await pass(3 * EXPIRY_MS)
      expect(scene.ada.lists).toEqual(['ada,bob'])
      tab.close()
      await pass(EXPIRY_MS)
      expect(scene.ada.list).toBe('ada')
    },
  )

  test.each(['the same', 'another', 'a new'])(
    'does not flicker on a reconnect to %s server',
    async (which) => {
      const { first, second, ada, bob } = await twoServers()
      bob.disconnect()
      await pass(1000)
      expect(bob.store.status).toBe('reconnecting')
      bob.connectTo({ 'the same': second, another: first }[which] ?? new Server())
      await pass(3 * EXPIRY_MS)
      expect([ada.lists, bob.lists]).toEqual([['ada,bob'], ['ada,bob']])
      expect(bob.store.status).toBe('live')
    },
  )

  test('does not flicker when the only server is replaced and users return one by one', async () => {
    const [old, next] = [new Server(), new Server()]
    const [ada, bob] = [new Page('ada', old), new Page('bob', old)]
    await settleOn('ada,bob')
    ada.connectTo(next)
    old.kill()
    await pass(1000)
    bob.connectTo(next)
    await pass(3 * EXPIRY_MS)
    expect([ada.lists, bob.lists]).toEqual([['ada,bob'], ['ada,bob']])
    expect([ada.store.status, bob.store.status]).toEqual(['live', 'live'])
  })

  test('keeps the list of a disconnected page, and corrects it afterward', async () => {
    const { first, second, bob, ada } = await twoServers()
    bob.disconnect()
    ada.close()
    new Page('cy', first)
    await pass(3 * EXPIRY_MS)
    expect(bob.lists).toEqual(['ada,bob'])
    bob.connectTo(second)
    await pass(60_000)
    expect(bob.lists).toEqual(['ada,bob', 'bob,cy'])
  })

  test.each([
    ['short', 1],
    ['short', 3],
    ['long', 1],
    ['long', 3],
  ])('keeps a page online and up to date with %s polls (servers: %i)', async (kind, count) => {
    const { ada, bob } = await twoServers()
    if (kind === 'short') exhaustConnections()
    const servers = Array.from({ length: count }, () => new Server())
    let turn = 0
    const cy = new Page('cy', () => servers[turn++ % count] as Server, kind === 'long' || undefined)
    await settleOn('ada,bob,cy', 4 * EXPIRY_MS)
    await pass(3 * EXPIRY_MS)
    bob.close()
    await pass(EXPIRY_MS + ANNOUNCE_MS)
    expect(cy.polls).toBeGreaterThan(3)
    for (const { lists } of [ada, cy]) expect(lists).toEqual(['ada,bob,cy', 'ada,cy'])
  })

  test('forgets the users of a server that died', async () => {
    const { second, ada } = await twoServers()
    second.kill()
    await pass(EXPIRY_MS)
    expect(ada.lists).toEqual(['ada,bob', 'ada'])
  })

  test('lists only local users while announcements are lost, and recovers', async () => {
    const { first, ada } = await twoServers()
    first.isCutOff = true
    await pass(EXPIRY_MS)
    first.isCutOff = false
    await pass(ANNOUNCE_MS)
    expect(ada.lists).toEqual(['ada,bob', 'ada', 'ada,bob'])
  })

  test('announces a room that exceeds 64 KiB, with the longest IDs', async () => {
    const { presenceChannel } = loadRecipe()
    for (let index = 0; index < 1000; index++) {
      const user = String(index).padEnd(100, '\0')
      presenceChannel(shared, user).onOpen?.({ cursor: undefined, resumed: false })
    }
    const ada = new Page('ada', new Server())
    await pass(3 * EXPIRY_MS)
    expect(ada.store.getSnapshot()).toHaveLength(1001)
    expect(() => presenceChannel(shared, 'a'.repeat(101))).toThrow(RangeError)
  })

  test('ignores other events on the bus', async () => {
    const { ada } = await twoServers()
    shared.publishEphemeral({ type: 'typing', data: ['eve'] })
    for (let count = 0; count < 10_000; count++) shared.publish({ type: 'presence', data: ['eve'] })
    await pass(3 * EXPIRY_MS)
    expect(ada.lists).toEqual(['ada,bob'])
    expect(shared.stats().evicted).toBe(0)
  })

  test('releases its timers and subscriptions when the room is empty, and starts again', async () => {
    const { first, ada, bob } = await twoServers()
    loadRecipe().presenceChannel(shared, 'never opened')
    ada.close()
    bob.close()
    await pass(EXPIRY_MS + ANNOUNCE_MS)
    expect([vi.getTimerCount(), shared.subscriberCount]).toEqual([0, 0])
    const cy = new Page('cy', first)
    await pass(100)
    expect(cy.list).toBe('cy')
  })

  test('moves its pages to the next bus when the bus is closed', async () => {
    const { ada, bob } = await twoServers()
    shared.close()
    shared = new EventBus()
    await pass(3 * EXPIRY_MS)
    expect(shared.subscriberCount).toBe(2)
    expect([ada.lists, bob.lists]).toEqual([['ada,bob'], ['ada,bob']])
  })
})
