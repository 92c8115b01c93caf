/** Every recipe of docs/integrations/subscriptions.md, with its framework's real client, in the same scenarios. */

import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { describeInBrowser } from '../demo/browser.ts'
import { usePackedProject } from '../package/support/project.ts'
import { drawFrom, type Fate, type Way } from '../support/network/chaos-plan.ts'
import { chaosProxy } from '../support/network/chaos-proxy.ts'
import { cutsOf, SEED } from '../support/network/chaos-scene.ts'
import { describeOnRedis, sharedRedis } from '../support/redis/server.ts'
import { until, untilAsync } from '../support/until.ts'
import { watchFromAnotherOrigin } from './client-page.ts'
import { buildApp, type Framework, Remote, Server } from './subscriptions-app.ts'
import { startGateway } from './subscriptions-gateway.ts'
import { describeHost } from './support.ts'

interface Recipe {
  readonly title: string
  readonly framework: Framework
  /** The export of the client's file. */
  readonly name: string
  readonly path: string
}

const NEST: Recipe = { title: 'NestJS', framework: 'nest', name: 'watch', path: '/events' }
const RECIPES: Recipe[] = [
  { title: 'tRPC over SSE', framework: 'trpc', name: 'watchSse', path: '' },
  { title: 'tRPC over WebSocket', framework: 'trpc', name: 'watchWebSocket', path: '' },
  NEST,
  { title: 'oRPC', framework: 'orpc', name: 'watch', path: '' },
  { title: 'Yoga', framework: 'graphql', name: 'watchSse', path: '/graphql' },
  { title: 'graphql-ws', framework: 'graphql', name: 'watchWebSocket', path: '/graphql' },
]

const CUTS = cutsOf(12)

/** The texts of the events `first` to `last`. */
function texts(first: number, last: number): string[] {
  return Array.from({ length: last - first + 1 }, (_, index) => `${first + index} 再開`)
}

describeHost('the subscription recipes', () => {
  const project = usePackedProject()
  const redis = sharedRedis()
  let a: Server
  let b: Server
  let page: Remote
  let watchers = 0

  beforeAll(async () => {
    await buildApp(project())
    a = new Server(project())
    b = new Server(project())
    page = new Remote(project(), '--expose-gc', 'page.bundle.js')
    await Promise.all([a.start(), b.start()])
  })
  afterAll(() => Promise.all([a, b, page].map((remote) => remote?.kill())))

  /** New buses, and a client that reaches server `a` through a network and a gateway. */
  async function setUp({ framework, name, path }: Recipe, busOptions: object = {}) {
    await Promise.all([a, b].map((server) => server.call('open', busOptions)))
    const gateway = await startGateway(a.ports[framework])
    let nextFate = (): Fate | undefined => undefined
    const network = await chaosProxy(gateway.port, () => nextFate())
    const watcher = ++watchers
    /** Everything that the page did, in order: 'load', the text of an event, the reason of a resync, 'end' or 'error'. */
    const calls: string[] = []
    const record = (message: { watcher?: number; call: string }) => {
      if (message.watcher === watcher) calls.push(message.call)
    }
    page.child.on('message', record)
    onTestFinished(async () => {
      page.child.off('message', record)
      await page.call('stop', watcher)
    })
    let published = 0

    const scene = {
      gateway,
      network,
      calls,
      async watch() {
        const url = `${name === 'watchWebSocket' ? 'ws' : 'http'}://127.0.0.1:${network.port}${path}`
        await page.call('watch', { watcher, framework, name, url })
        await scene.expectCalls('load')
      },
      async publish(count: number, server = a, padding = 0) {
        const first = published + 1
        published += count
        await server.call('publish', { first, count, padding })
        return published
      },
      async expectCalls(...expected: string[]) {
        // On a timeout, the comparison says more than the error.
        await until(() => calls.length >= expected.length).catch(() => {})
        expect(calls).toEqual(expected)
      },
      /** Keeps the client disconnected while `during` runs. */
      async outage(during: () => Promise<unknown>) {
        const { route } = gateway
        gateway.route = () => 'reset'
        network.cut()
        await untilNoSubscribers()
        await during()
        gateway.route = route
      },
      /** Publishes while every connection fails at a random byte, and checks that every event arrives. */
      async publishThroughDisconnects(...servers: Server[]) {
        const draw = drawFrom(SEED)
        const ways: Way[] = name === 'watchWebSocket' ? ['reset', 'end'] : ['reset', 'end', 'clean end']
        nextFate = () => ({
          place: 'anywhere',
          from: draw(2000),
          way: ways[draw(ways.length)] as Way,
          pieces: draw(2) === 0 ? 64 : Infinity,
          holdMs: 0,
          delayMs: 0,
          stallMs: 0,
        })
        network.cut()
        while (network.cuts < CUTS) {
          for (const server of servers) await scene.publish(10, server)
          await scene.expectCalls('load', ...texts(1, published))
        }
      },
      /** Unsubscribes on a quiet bus. */
      async stop() {
        const { length } = calls
        await page.call('stop', watcher)
        await untilNoSubscribers()
        expect(calls.slice(length)).toEqual([])
      },
    }
    return scene
  }

  function untilNoSubscribers(): Promise<void> {
    const isEmpty = async () => (await a.call('subscribers')) === 0 && (await b.call('subscribers')) === 0
    return untilAsync(isEmpty, 'every subscriber to be released', 10_000)
  }

  describeInBrowser('NestJS', () => {
    test('resumes a page on another origin', async () => {
      const scene = await setUp(NEST)
      scene.gateway.rewrite = (text) => text.replace(/^HTTP.*\r\n/, '$&access-control-allow-origin: *\r\n')
      const seen = await watchFromAnotherOrigin(project(), `http://127.0.0.1:${scene.network.port}/events`)
      await expect.poll(seen).toEqual(['reset'])
      await scene.outage(() => scene.publish(2))
      await expect.poll(seen).toEqual(['reset', 1, 2])
    })
  })

  describe.each(RECIPES)('$title', (recipe) => {
    test('is exact through disconnects in the middle of events', async () => {
      const scene = await setUp(recipe)
      await scene.watch()
      await scene.publishThroughDisconnects(a)
      await scene.stop()
    })

    test('is exact after a disconnect before the first event', async () => {
      const scene = await setUp(recipe)
      await scene.publish(3)
      await scene.watch()
      await scene.outage(() => scene.publish(5))
      await scene.expectCalls('load', ...texts(4, 8))
      await scene.stop()
    })

    test('is exact through a burst of 1,000 events', async () => {
      const scene = await setUp(recipe)
      await scene.watch()
      await scene.publish(1000)
      await scene.publish(1)
      await scene.expectCalls('load', ...texts(1, 1001))
      await scene.stop()
    })

    test('reports an outage beyond the ring once', async () => {
      const scene = await setUp(recipe, { ringSize: 10 })
      await scene.watch()
      await scene.publish(2)
      await scene.expectCalls('load', ...texts(1, 2))
      await scene.outage(() => scene.publish(30))
      const reported = ['load', ...texts(1, 2), 'ring_evicted', 'load']
      await scene.expectCalls(...reported, ...texts(23, 32))
      await scene.outage(() => scene.publish(1))
      await scene.expectCalls(...reported, ...texts(23, 33))
      await scene.stop()
    })

    test('reports a malformed cursor once', async () => {
      const scene = await setUp(recipe, { epoch: 'original' })
      scene.gateway.rewrite = (text) => text.replaceAll('original', 'not/this')
      await scene.watch()
      scene.gateway.rewrite = (text) => text
      await scene.outage(() => scene.publish(2))
      await scene.expectCalls('load', 'invalid_cursor', 'load')
      await scene.outage(() => scene.publish(1))
      await scene.expectCalls('load', 'invalid_cursor', 'load', ...texts(3, 3))
      await scene.stop()
    })

    test('stops buffering for a client that does not read, and reports the gap', async () => {
      const scene = await setUp(recipe, { ringSize: 10, maxQueued: 64 })
      await scene.watch()
      const resume = scene.gateway.stall()
      await untilAsync(async () => {
        await scene.publish(10, a, 50_000)
        return !(await a.call('isDelivering'))
      }, 'the server to pause or drop the client')
      const last = await scene.publish(20)
      resume()
      await until(() => scene.calls.includes('ring_evicted'))
      const before = texts(1, scene.calls.indexOf('ring_evicted') - 1)
      await scene.expectCalls('load', ...before, 'ring_evicted', 'load', ...texts(last - 9, last))
      await scene.stop()
    })

    test('resumes after a proxy ends the stream cleanly', async () => {
      const scene = await setUp(recipe)
      await scene.watch()
      for (const count of [1, 20, 1]) {
        scene.gateway.finish()
        const last = await scene.publish(count)
        await scene.expectCalls('load', ...texts(1, last))
      }
      await scene.stop()
    })

    test(`${recipe === NEST ? 'reports an error' : 'resumes'} after a proxy responds with 502`, async () => {
      const scene = await setUp(recipe)
      await scene.watch()
      await scene.outage(async () => {
        await scene.publish(2)
        const { connections } = scene.gateway
        scene.gateway.route = () => 502
        await until(() => scene.gateway.connections > connections)
      })
      await scene.expectCalls('load', ...(recipe === NEST ? ['error'] : texts(1, 2)))
      await scene.stop()
    })

    if (recipe.framework === 'orpc') {
      test.each([
        ["the app's own code", { json: { defined: false, code: 'BANNED', message: 'Banned' } }],
        ["a proxy's body", { error: 'Forbidden' }],
      ])('reports a 403 with %s', async (_, body) => {
        const scene = await setUp(recipe)
        await scene.watch()
        const head = 'HTTP/1.1 403 Forbidden\r\nconnection: close\r\ncontent-type: application/json'
        await scene.outage(async () => {
          const { connections } = scene.gateway
          scene.gateway.route = () => ({ response: `${head}\r\n\r\n${JSON.stringify(body)}` })
          await until(() => scene.gateway.connections > connections)
        })
        await scene.expectCalls('load', 'error')
        await scene.stop()
      })

      test("reports an app's own code that is thrown within the stream", async () => {
        const scene = await setUp(recipe)
        await scene.watch()
        await scene.outage(() => a.call('refuse', 'BANNED'))
        await scene.expectCalls('load', 'error')
        await scene.stop()
      })
    }

    test('completes when the bus ends, also for a client that was disconnected then', async () => {
      const connected = await setUp(recipe)
      await connected.watch()
      await connected.publish(3)
      await a.call('end')
      await connected.expectCalls('load', ...texts(1, 3), 'end')
      await untilNoSubscribers()

      const absent = await setUp(recipe)
      await absent.watch()
      await absent.outage(async () => {
        await absent.publish(3)
        await a.call('end')
        // The first client has had as long to reconnect as this one needs for several attempts.
        const { connections } = absent.gateway
        await until(() => absent.gateway.connections > connections + 2)
      })
      await absent.expectCalls('load', ...texts(1, 3), 'end')
      await untilNoSubscribers()
      expect(connected.calls).toEqual(['load', ...texts(1, 3), 'end'])
      expect(connected.gateway.connections).toBe(1)
    })

    describeOnRedis('on two processes', () => {
      test('is exact without affinity', async () => {
        const scene = await setUp(recipe, { redis: redis().url })
        scene.gateway.route = () => (scene.gateway.connections % 2 ? a : b).ports[recipe.framework]
        await scene.watch()
        await scene.publishThroughDisconnects(a, b)
        await scene.stop()
      })

      test('is exact through a deploy', async () => {
        const scene = await setUp(recipe, { redis: redis().url })
        await scene.watch()
        await scene.publish(5)
        await scene.expectCalls('load', ...texts(1, 5))
        await a.call('close')
        await scene.publish(5, b)
        await untilAsync(
          async () => Number(await a.call('attempts')) > 2,
          'retries on the closed bus',
          10_000,
        )
        scene.gateway.route = () => b.ports[recipe.framework]
        scene.network.cut()
        await scene.publish(5, b)
        await scene.expectCalls('load', ...texts(1, 15))
        await scene.stop()
      })
    })
  })
})
