import assert from 'node:assert/strict'
import { EventBus, type EventOf, type Frame } from 'resumable-bus'
import * as client from 'resumable-bus/client'
import * as runs from 'resumable-bus/fetch'
import * as node from 'resumable-bus/node'
import * as session from 'resumable-bus/session'
import * as state from 'resumable-bus/state'
import * as web from 'resumable-bus/web'
import type { Events } from './bus.js'
import { serve } from './serve.js'

export async function useStreams() {
  const bus = new EventBus<Events>()
  const sum: state.ProjectionOptions<number, EventOf<Events>> = {
    initial: 0,
    reduce: (sum, { data }) => sum + data,
  }
  const load = (): state.Snapshot<number> => ({ data: 10, lastEventId: 0 })
  const projection: state.Projection<number> = state.createProjection(bus, { ...sum, load })
  await projection.ready
  bus.publish({ type: 'add', data: 5 })

  const options: node.SseStreamOptions<Events> & web.SseStreamOptions<Events> = {
    headers: { 'x-app': 'old' } satisfies node.ResponseHeaders & web.ResponseHeaders,
    onOpen: ({ resumed }: node.StreamOpened & web.StreamOpened) => resumed satisfies boolean,
    onClose: ({ reason }: node.StreamClosed & web.StreamClosed) =>
      reason satisfies node.EndReason & web.EndReason,
  }
  const serveState = node.toNodeHandler((request) =>
    web.sseResponse(bus, request, { ...options, snapshot: projection }),
  )
  const { url, close } = await serve((req: node.NodeRequest, res: node.NodeResponse) =>
    req.url === '/state' ? serveState(req, res) : node.serveSse(bus, req, res, options),
  )

  const definition: state.StoreOptions<number, EventOf<Events>> = sum
  const store: state.StateStore<number> = state.createStore(`${url}state`, definition)
  await store.ready
  assert.deepEqual([store.status satisfies state.StoreStatus, store.getSnapshot()], ['live', 15])
  store.close()

  bus.end()
  const seen: unknown[] = []
  const from: client.SseOptions = {
    lastEventId: 0,
    onOpen: ({ headers }: client.SseOpen) => seen.push(headers.get('x-app')),
    onRetry: ({ error }: client.SseRetry) => seen.push(error),
  }
  const frames: client.SseStream<Frame<Events>> = client.connectBus<Events>(url, from)
  const gate: client.ResyncGate<Events> = client.createResyncGate<Events>({
    maxHeld: 10,
  } satisfies client.ResyncGateOptions)
  for await (const frame of gate.through(frames)) if (frame.type === 'add') seen.push(frame.data)
  assert.deepEqual(seen, ['old', 5])
  const refuse = async () => new Response(null, { status: 401 })
  await assert.rejects(client.connectBus(url, { fetch: refuse }).next(), client.SseHttpError)
  close()
}

export async function useSessions() {
  const registry = new session.SessionRegistry({ maxSessions: 2 } satisfies session.SessionRegistryOptions)
  const optionsOf = (id: string): session.SessionOptions => ({
    id,
    bus: new EventBus(),
    limits: { maxReplies: 4 } satisfies session.SessionLimits,
  })
  function greet(one: session.ResumableSession, transport: session.TransportStream) {
    one.attach(transport, {} satisfies session.AttachOptions)
    one.reply('hello')
  }
  const options: node.SseTransportOptions & web.SseTransportOptions = { cursor: false }
  const overNode = await serve((req, res) =>
    greet(
      registry.create(optionsOf('node')),
      node.sseTransport(req, res, options) satisfies node.TransportStream,
    ),
  )
  const overWeb = await serve(
    node.toNodeHandler((request) => {
      const { transport, response } = web.sseTransport(request, options)
      greet(registry.create(optionsOf('web')), transport satisfies web.TransportStream)
      return response
    }),
  )
  for (const { url, close } of [overNode, overWeb]) {
    const blocks: client.SseStream<client.SseBlock> = client.connectSse(url)
    assert.equal((await blocks.next()).value?.data, '"hello"')
    blocks.close()
    close()
  }
  registry.closeAll()

  const alone = new session.ResumableSession(optionsOf('socket'))
  const sent = await new Promise<string>((send) => {
    const socket: session.WebSocketLike = { readyState: 1, send, close() {}, addEventListener() {} }
    greet(alone, session.wsTransport(socket))
  })
  assert.equal(sent, '"hello"')
  alone.close()
}

export async function useFetch() {
  const options: runs.ResumableOptions = {
    ownerOf: () => 'user',
    nameOf: (request) => request.text(),
    keepMs: 60_000,
  }
  const route: runs.Resumable<[suffix: string]> = runs.resumable<[string]>(
    async (request, suffix) => new Response((await request.text()) + suffix),
    options,
  )
  const { url, close } = await serve(node.toNodeHandler((request) => route(request, '!')))
  const post: typeof fetch = runs.resumingFetch({
    fetch,
    giveUpMs: 20_000,
  } satisfies runs.ResumingFetchOptions)
  assert.equal(await (await post(url, { method: 'POST', body: 'chat' })).text(), 'chat!')
  assert.equal((await route.replay(new Request(url), 'chat')).status, 204)
  const headers = { 'idempotency-key': 'other', 'resumable-run': 'resume 1234567890123456 a_1' }
  const { code }: { code: runs.RunErrorCode } = await (await fetch(url, { method: 'POST', headers })).json()
  assert.equal(code, 'run_unknown')
  await route.drain()
  close()
}
