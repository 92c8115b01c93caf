/** Every server API as a route below `/api/`. The query's `id` gives each test a bus and a state of its own. */

import { EventBus } from 'resumable-bus'
import { createAcpBridge } from 'resumable-bus/acp'
import { resumable } from 'resumable-bus/fetch'
import { serveChannels, serveSse, toNodeHandler } from 'resumable-bus/node'
import { channelsResponse, sseResponse } from 'resumable-bus/web'

const urlOf = ({ url }) => new URL(url, 'http://host')
const routeOf = (request) => urlOf(request).pathname.split('/').at(-1)
const idOf = (request) => urlOf(request).searchParams.get('id')
const userOf = (request) => request.headers.get('x-user') ?? undefined

const scenes = new Map()

function sceneOf(id) {
  if (!scenes.has(id)) scenes.set(id, { bus: new EventBus({ epoch: 'e' }), bodies: [], isAborted: false })
  return scenes.get(id)
}

const busOf = (request) => sceneOf(idOf(request)).bus

function reportAbort(scene, signal) {
  signal.addEventListener('abort', () => Object.assign(scene, { isAborted: true }))
}

/** Streams what the test publishes, until the bus ends. */
async function respond(request) {
  const scene = sceneOf(idOf(request))
  scene.bodies.push(await request.text())
  reportAbort(scene, request.signal)
  const events = scene.bus.subscribe({ signal: request.signal })
  const body = new ReadableStream({
    async start(controller) {
      controller.enqueue(new TextEncoder().encode('0'))
      for await (const { id } of events) if (id) controller.enqueue(new TextEncoder().encode(`${id}`))
      if (!request.signal.aborted) controller.close()
    },
  })
  return new Response(body, { headers: { 'content-type': 'text/plain' } })
}

/** Lists the public members of a request, and the values of those that hosts are known to add. */
function describe(request) {
  const members = new Set()
  for (let from = request; from; from = Object.getPrototypeOf(from)) {
    for (const name of Object.getOwnPropertyNames(from)) {
      if (!name.startsWith('_') && !(name in Request.prototype) && request[name] !== undefined)
        members.add(name)
    }
  }
  const { url, params, ip } = request
  const [user, cookie] = [userOf(request), request.cookies?.get('theme')]
  return Response.json({ url, params, ip, user, cookie, members: [...members].sort() })
}

/** An agent that says "before", asks for a permission, and then says what the client chose. */
function connectAgent({ owner, signal }) {
  reportAbort(sceneOf(owner), signal)
  const sessionId = 's'
  let promptId
  function transform({ id, method, result }, controller) {
    const send = (members) => controller.enqueue({ jsonrpc: '2.0', ...members })
    const say = (text) => {
      const update = { sessionUpdate: 'agent_message_chunk', content: { type: 'text', text } }
      send({ method: 'session/update', params: { sessionId, update } })
    }
    if (method === 'session/prompt') {
      promptId = id
      say('before')
      const params = { sessionId, toolCall: { toolCallId: 't' }, options: [] }
      send({ id: 'ask', method: 'session/request_permission', params })
    } else if (id === 'ask') {
      say(result.outcome.optionId)
      send({ id: promptId, result: { stopReason: 'end_turn' } })
    } else if (id !== undefined) send({ id, result: { protocolVersion: 1, sessionId } })
  }
  return new TransformStream({ transform }, {}, { highWaterMark: 16 })
}

function control(request) {
  const { bus, ...scene } = sceneOf(idOf(request))
  const action = urlOf(request).searchParams.get('action')
  if (action === 'publish') bus.publish({ type: 'tick' })
  if (action === 'end') bus.end()
  return Response.json({ ...scene, subscribers: bus.subscriberCount })
}

const STREAM = { retryMs: 50 }
const BRIDGE = { connectAgent, authorize: (request) => userOf(request) ?? false }
const SHORT_GRACE = { sessionGraceMs: 100, connectionGraceMs: 2000, agentGraceMs: 0 }
const chat = resumable(respond, { ownerOf: userOf, nameOf: idOf })

const FETCH_ROUTES = {
  sseResponse: (request) => sseResponse(busOf(request), request, STREAM),
  channelsResponse: (request) => channelsResponse(() => ({ bus: busOf(request) }), request, STREAM),
  chat,
  replay: (request) => chat.replay(request, idOf(request)),
  describe: resumable(describe),
  acp: createAcpBridge(BRIDGE).handleRequest,
  acpWithShortGrace: createAcpBridge({ ...BRIDGE, ...SHORT_GRACE }).handleRequest,
  control,
}

export const NODE_ROUTES = {
  serveSse: (req, res) => serveSse(busOf(req), req, res, STREAM),
  serveChannels: (req, res) => serveChannels(() => ({ bus: busOf(req) }), req, res, STREAM),
}

export const handler = (request) => FETCH_ROUTES[routeOf(request)](request)

const adapted = toNodeHandler(handler)
export const nodeHandler = (req, res) => (NODE_ROUTES[routeOf(req)] ?? adapted)(req, res)

export const path = '/api/:route'
export const port = Number(process.env.PORT)
export const hostname = '127.0.0.1'
