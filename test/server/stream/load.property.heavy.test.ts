/** Load changes when bytes leave, never which: on real sockets, a crowd gets what a single client gets. */

import { once } from 'node:events'
import * as http from 'node:http'
import * as http2 from 'node:http2'
import type { AddressInfo } from 'node:net'
import type { Readable } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { serveChannels, serveSse, toNodeHandler } from '../../../src/server/node/index.ts'
import { channelsResponse, sseResponse } from '../../../src/server/web/index.ts'
import { range } from '../../support/bus/frames.ts'
import { PROPERTY_TIMEOUT, runs } from '../../support/runs.ts'

const CROWD = 300
const path = `/?channels=${encodeURIComponent('[["room"]]')}`
/** A busy test machine must not make a client look stuck. */
const PATIENT = { closeTimeoutMs: Infinity }

type Route = (bus: EventBus, signal: AbortSignal) => http.RequestListener
const ROUTES: Record<string, Route> = {
  serveSse: (bus, signal) => (req, res) => serveSse(bus, req, res, { ...PATIENT, signal }),
  serveChannels: (bus, signal) => (req, res) =>
    serveChannels(() => ({ bus }), req, res, { ...PATIENT, signal }),
  sseResponse: (bus, signal) => toNodeHandler((request) => sseResponse(bus, request, { ...PATIENT, signal })),
  channelsResponse: (bus, signal) =>
    toNodeHandler((request) => channelsResponse(() => ({ bus, signal }), request, PATIENT)),
}

interface Room {
  bus: EventBus
  stop: AbortController
  responses: http.ServerResponse[]
  publish(count: number, padding?: number): void
}

const LAST_WORDS = 'event: bye\ndata:\n\n'
const onEach = (act: (res: http.ServerResponse) => unknown) => (room: Room) => void room.responses.map(act)
const ENDINGS = {
  'bus.end()': ({ bus }: Room) => bus.end(),
  'bus.close()': ({ bus }: Room) => bus.close(),
  'bus.close({ drain: false })': ({ bus }: Room) => bus.close({ drain: false }),
  'abort()': ({ stop }: Room) => stop.abort(),
  'abort(reason)': ({ stop }: Room) => stop.abort({ code: 'gone', error: 'logged out' }),
  'res.end()': onEach((res) => res.end()),
  'res.end(text)': onEach((res) => res.end(LAST_WORDS)),
  'res.write(text), res.end()': onEach((res) => [res.write(LAST_WORDS), res.end()]),
  'res.destroy()': onEach((res) => res.destroy()),
}
type Ending = keyof typeof ENDINGS
const ALL_ENDINGS = Object.keys(ENDINGS) as Ending[]

/** Returns each distinct result of the clients: the events and control frames, and how the response ended. */
async function play(protocol: string, route: Route, size: number, script: (room: Room) => Promise<void>) {
  const bus = new EventBus({ ringSize: 1000, onDiagnostic() {} })
  const stop = new AbortController()
  const responses: http.ServerResponse[] = []
  const server = (protocol === 'HTTP/2' ? http2.createServer() : http.createServer()) as http.Server
  server.on('request', route(bus, stop.signal)).on('request', (_, res) => responses.push(res))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const agent = new http.Agent({ keepAlive: true })

  async function connect() {
    const session = protocol === 'HTTP/2' ? http2.connect(url) : undefined
    const body: Readable =
      session?.request({ ':path': path }) ?? (await once(http.get(url + path, { agent }), 'response'))[0]
    let text = ''
    let ending = 'complete'
    body.on('data', (chunk) => (text += chunk)).on('error', () => (ending = 'dropped'))
    const result = new Promise((resolve) => body.on('close', resolve)).then(() => {
      session?.close()
      return [...(text.match(/(?<="n":)\d+|(?<=^event: )(?!said|cursor).*/gm) ?? []), ending].join()
    })
    while (!text.includes('event: cursor')) await once(body, 'data')
    return { result }
  }

  function publish(count: number, padding = 0) {
    for (let sent = 0; sent < count; sent++) {
      bus.publish({ type: 'said', data: { n: bus.lastEventId + 1, text: 'x'.repeat(padding) } })
    }
  }

  const clients = await Promise.all(range(1, size).map(connect))
  await script({ bus, stop, responses, publish })
  const results = await Promise.all(clients.map(({ result }) => result))
  agent.destroy()
  await new Promise((resolve) => server.close(resolve))
  return [...new Set(results)]
}

describe.each(['HTTP/1.1', 'HTTP/2'])('over %s', { timeout: PROPERTY_TIMEOUT }, (protocol) => {
  describe.each(Object.entries(ROUTES))('%s', (name, route) => {
    // A fetch handler has no `res`, and a destroyed HTTP/2 stream drops whatever its session has yet to send.
    const endings = ALL_ENDINGS.filter((ending) =>
      name.startsWith('serve')
        ? protocol === 'HTTP/1.1' || ending !== 'res.destroy()'
        : !ending.startsWith('res'),
    )
    const plans = fc.record({
      bursts: fc.array(fc.constantFrom(1, 3, 50), { minLength: 1, maxLength: 4 }),
      /** Published in the same tick as the ending. */
      lastBurst: fc.constantFrom(0, 1, 50),
      steps: fc.array(fc.constantFrom(...endings), { minLength: 1, maxLength: 2 }),
    })

    it('gives a crowd the same events and the same ending as one client', () =>
      fc.assert(
        fc.asyncProperty(plans, async ({ bursts, lastBurst, steps }) => {
          let due = 0
          const script = async (room: Room) => {
            for (const count of bursts) {
              room.publish(count)
              await nextTurn()
            }
            due = room.bus.lastEventId
            room.publish(lastBurst)
            for (const step of steps) ENDINGS[step](room)
          }
          const alone = await play(protocol, route, 1, script)
          expect(alone[0]).toContain(`${range(1, due)},`)
          expect(await play(protocol, route, CROWD, script)).toEqual(alone)
        }),
        runs(8),
      ))

    it('throws in no order of ending, destroying, aborting and closing', async () => {
      for (const first of ALL_ENDINGS) {
        for (const second of name.startsWith('serve') ? ALL_ENDINGS : endings) {
          // Vitest fails the run at an uncaught exception.
          const [result] = await play(protocol, route, 1, async (room) => {
            for (const step of [first, second]) {
              room.publish(1)
              ENDINGS[step](room)
            }
          })
          expect(result).toMatch(/complete$|dropped$/)
        }
      }
    })
  })

  it.each([
    ['serveSse', 'res.end(text)'],
    ['serveChannels', 'res.end(text)'],
    ['serveSse', 'res.write(text), res.end()'],
  ] as const)('%s delivers an event published right before %s', async (name, ending) => {
    const results = await play(protocol, ROUTES[name] as Route, CROWD, async (room) => {
      room.publish(1)
      await nextTurn()
      room.publish(1)
      ENDINGS[ending](room)
    })
    expect(results).toEqual([expect.stringMatching(/1,2,bye,complete$/)])
  })
})

it.each(Object.entries(ROUTES))(
  '%s neither warns nor evicts a crowd that keeps up with a job',
  async (_, route) => {
    const results = await play('HTTP/1.1', route, CROWD, async ({ bus, publish, stop }) => {
      for (let batch = 0; batch < 15; batch++) {
        publish(100, 200)
        await nextTurn()
      }
      stop.abort()
      expect(bus.stats()).toMatchObject({ warned: 0, evicted: 0 })
    })
    expect(results).toEqual([expect.stringContaining(`${range(1, 1500)},`)])
  },
)

it.each(Object.entries(ROUTES))(
  '%s evicts nobody when each batch of a job overflows the queue',
  async (_, route) => {
    const results = await play('HTTP/1.1', route, 100, async ({ bus, publish }) => {
      for (let batch = 0; batch < 6; batch++) {
        publish(400, 400)
        await nextTurn()
      }
      bus.end()
    })
    for (const received of results) expect(`${received?.match(/\d+/g)}`).toContain(`${range(1, 2400)}`)
  },
)
