/**
 * The server and client of each library, with default options except for the history.
 *
 * `serve(server, { events, ms })` returns a function that publishes. It limits the history by whichever the library supports.
 * `connect(url, on)` reports to `on`: `open`, `event`, `drop`, `gap` if it is told of a loss, and `quit` if it stops retrying.
 */
import { EventEmitter, on as eventsOf } from 'node:events'
import { createTRPCClient, httpSubscriptionLink } from '@trpc/client'
import { initTRPC, tracked } from '@trpc/server'
import { createHTTPHandler } from '@trpc/server/adapters/standalone'
import { createChannel, createSession } from 'better-sse'
import { EventSource } from 'eventsource'
import { Server } from 'socket.io'
import { io } from 'socket.io-client'
import { connectBus } from '../../dist/client.js'
import { EventBus } from '../../dist/index.js'
import { serveSse } from '../../dist/node.js'

const resumableBus = {
  serve(server, { events }) {
    const bus = new EventBus({ ringSize: events })
    server.on('request', (req, res) => serveSse(bus, req, res))
    return (data) => bus.publish({ type: 'message', data })
  },
  async connect(url, on) {
    try {
      for await (const frame of connectBus(url, { onOpen: on.open, onRetry: on.drop })) {
        if (frame.type === 'message') on.event(frame.data)
        if (frame.type === 'state_resync_required') on.gap()
      }
    } catch (error) {
      console.error(error)
    }
    on.quit()
  },
}

const betterSse = {
  serve(server) {
    const channel = createChannel()
    server.on('request', async (req, res) => channel.register(await createSession(req, res)))
    return (data) => channel.broadcast(data)
  },
  connect(url, on) {
    const source = new EventSource(url)
    source.onopen = on.open
    source.onmessage = ({ data }) => on.event(JSON.parse(data))
    source.onerror = () => (source.readyState === EventSource.CLOSED ? on.quit() : on.drop())
  },
}

const socketIo = {
  serve(server, { ms }) {
    const sockets = new Server(server, { connectionStateRecovery: { maxDisconnectionDuration: ms } })
    return (data) => sockets.emit('message', data)
  },
  connect(url, on) {
    const socket = io(url, { forceNew: true })
    socket.on('connect', on.open).on('message', (data) => on.event(data))
    socket.on('disconnect', () => {
      if (!socket.active) return on.quit()
      on.drop()
      socket.once('connect', () => socket.recovered || on.gap())
    })
  },
}

/** tRPC sends the last ID back, and leaves the history to the app. */
const trpc = {
  serve(server, { events }) {
    const emitter = new EventEmitter()
    const history = []
    let lastId = 0
    const { router, procedure } = initTRPC.create()
    const messages = procedure
      .input((input) => input ?? {})
      .subscription(async function* ({ input: { lastEventId }, signal }) {
        const live = eventsOf(emitter, 'message', { signal })
        const missed = lastEventId ? history.filter(({ id }) => id > Number(lastEventId)) : []
        for (const { id, data } of missed) yield tracked(String(id), data)
        for await (const [{ id, data }] of live) yield tracked(String(id), data)
      })
    server.on('request', createHTTPHandler({ router: router({ messages }) }))
    return (data) => {
      const event = { id: ++lastId, data }
      if (history.push(event) > events) history.shift()
      emitter.emit('message', event)
    }
  },
  connect(url, on) {
    createTRPCClient({ links: [httpSubscriptionLink({ url, EventSource })] }).messages.subscribe(undefined, {
      onStarted: on.open,
      onData: ({ data }) => on.event(data),
      onConnectionStateChange: ({ state, error }) => state === 'connecting' && error && on.drop(),
      onError: on.quit,
    })
  },
}

export const libraries = {
  'resumable-bus': resumableBus,
  'better-sse': betterSse,
  'Socket.IO': socketIo,
  tRPC: trpc,
}
