/** Runs the clients of docs/integrations/subscriptions.md, and sends the test what a page would do with their frames. */

import { EventSource } from 'eventsource'
import * as graphql from './graphql-client.js'
import { handleFrames } from './listener.js'
import * as nest from './nest-client.js'
import * as orpc from './orpc-client.js'
import * as trpc from './trpc-client.js'

// Node's own is behind a flag, and its retry delay cannot be shortened.
globalThis.EventSource = EventSource

const CLIENTS = { graphql, nest, orpc, trpc }
const controllers = new Map()

const COMMANDS = {
  watch({ watcher, framework, name, url }) {
    const report = (call) => process.send({ watcher, call })
    const handle = handleFrames(
      () => report('load'),
      ({ data }) => report(data.text.trimEnd()),
    )
    controllers.set(watcher, new AbortController())
    CLIENTS[framework][name](url, {
      onFrame(frame) {
        if (frame.type === 'state_resync_required') report(frame.data.reason)
        handle(frame)
      },
      onEnd: (error) => report(error === undefined ? 'end' : 'error'),
      signal: controllers.get(watcher).signal,
    })
  },
  stop(watcher) {
    // Node's fetch can miss an abort once its Request has been collected.
    globalThis.gc()
    controllers.get(watcher)?.abort()
  },
}

process.on('message', ({ id, command, input }) => process.send({ id, result: COMMANDS[command](input) }))
process.on('disconnect', () => process.exit())
