/**
 * Every client reads the numbers of the server in `gateway.test.ts`, and prints each as `client/copy number`. Nothing is closed: the
 * test ends the program.
 */

import * as acp from 'resumable-bus/acp'
import * as client from 'resumable-bus/client'
import { resumingFetch } from 'resumable-bus/fetch'
import { createStore } from 'resumable-bus/state'

export async function gatewayScenario(origin, copies, fetch) {
  const timers = { retryMs: 100, connectTimeoutMs: 2000 }
  const options = { ...timers, fetch, lastEventId: 0 }

  async function readBus(source, print, more) {
    for await (const { id, data } of client.connectBus(source, more)) if (id) print(data)
  }

  async function readTurn(stream, print) {
    const writer = stream.writable.getWriter()
    const call = (id, method, params) => writer.write({ jsonrpc: '2.0', id, method, params })
    await call(1, 'initialize', { protocolVersion: 1 })
    for await (const { id, method, params, result, error } of stream.readable) {
      if (error) throw error
      if (method === 'session/update') print(params.update.content.text)
      if (id === 1) await call(2, 'session/new', { cwd: '/', mcpServers: [] })
      if (id === 2) await call(3, 'session/prompt', { sessionId: result.sessionId, prompt: [] })
    }
  }

  const readers = {
    connectBus: (print) => readBus(`${origin}/events`, print, options),
    polling: (print) => readBus(`${origin}/events`, print, { ...options, longPolling: true }),
    async connectSse(print) {
      for await (const { event, data } of client.connectSse(`${origin}/events`, options))
        if (event === 'number') print(JSON.parse(data).data)
    },
    watchBus: (print) =>
      client.watchBus(`${origin}/events`, { ...options, onEvent: ({ data }) => print(data) }),
    createStore: (print) =>
      createStore(`${origin}/events`, { ...options, initial: 0, reduce: (_, { data }) => print(data) }),
    channels(print) {
      const channels = client.connectChannels(`${origin}/channels`, { ...timers, fetch })
      return readBus(channels.channel('numbers'), print, { lastEventId: 0 })
    },
    async resumingFetch(print) {
      const send = resumingFetch({ fetch, connectTimeoutMs: timers.connectTimeoutMs })
      const { body } = await send(`${origin}/chat`, { method: 'POST', body: '{}' })
      for await (const digits of body.pipeThrough(new TextDecoderStream()))
        for (const digit of digits) print(digit)
    },
    acpOverHttp: (print) => readTurn(acp.createAcpHttpStream(`${origin}/acp`, { ...timers, fetch }), print),
    acpOverWebSocket: (print) => readTurn(acp.createAcpWebSocketStream(`${origin}/acp`, timers), print),
  }

  for (const [name, read] of Object.entries(readers)) {
    for (let copy = 1; copy <= copies; copy++) {
      // One at a time, so that each request is sent while earlier streams are open.
      await new Promise((onData) => {
        const print = (value) => {
          console.log(`${name}/${copy} ${value}`)
          onData()
          return 0
        }
        Promise.resolve(read(print)).catch((error) => print(`failed: ${error.message}`))
      })
    }
  }
  // The test breaks the network once the server has this request, which may be before its response arrives.
  await globalThis.fetch(`${origin}/own`).catch(() => {})
}
