import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createAcpHttpStream } from '../../../../src/integrations/acp/index.ts'
import type { Message } from '../../../support/acp/agent.ts'
import { Reader, scene } from '../../../support/acp/bridge.ts'
import {
  type Client,
  clientOf,
  type Fate,
  interruptible,
  isChunk,
  isResponseTo,
  prompt,
  refused,
  reset,
  texts,
} from '../../../support/acp/client.ts'
import { fakeBrowser } from '../../../support/client/fake-browser.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle, until, within } from '../../../support/until.ts'

/** A session whose agent has sent the permission request `p`, which the client has read. */
async function withPermissionRequest() {
  const found = scene()
  const client = clientOf(found)
  const session = await client.start()
  const [agent] = found.agents
  agent?.requestPermission(session, 'p')
  await client.receives(({ id }) => id === 'p')
  return { agent, client, session }
}

/** The bridge gets each POST, and the client loses the first `times` responses. */
function losingResponses(times: number): Fate {
  let remaining = times
  return async ({ method }, handle) => {
    const response = await handle()
    return method === 'POST' && remaining-- > 0 ? reset() : response
  }
}

/** Responds to each GET of a session in place of the bridge. Returns the bodies, for the test to write. */
function writeSessionStreams(client: Client): ReadableStreamDefaultController<Uint8Array>[] {
  const bodies: ReadableStreamDefaultController<Uint8Array>[] = []
  client.fate = async ({ method, headers }, handle) => {
    if (method !== 'GET' || !headers.has('acp-session-id')) return handle()
    const body = new ReadableStream<Uint8Array>({ start: (controller) => void bodies.push(controller) })
    return new Response(body, { headers: { 'content-type': 'text/event-stream' } })
  }
  return bodies
}

describe('the client stream', () => {
  it('requests each of its streams from the first message', async () => {
    const found = scene()
    const client = clientOf(found)
    const session = await client.start()
    expect(client.sent).toEqual(['POST initialize', 'GET own 0', 'POST session/new', `GET ${session} 0`])
  })

  it('reads what was sent before its GET arrived', async () => {
    const found = scene()
    const client = clientOf(found)
    await client.send({ id: 'i', method: 'initialize', params: {} })
    const [agent] = found.agents
    agent?.chunk('loaded', 'early')
    await settle()
    await client.send({ id: 1, method: 'session/load', params: { sessionId: 'loaded' } })
    await client.receives(isChunk)
    expect(texts(client.received)).toEqual(['early'])
  })

  it('resumes either stream after what it has read', async () => {
    const found = scene()
    const client = clientOf(found)
    const network = interruptible(client)
    const session = await client.start()
    const [agent] = found.agents
    agent?.chunk(session, 'one')
    agent?.send({ method: '_own', params: { n: 1 } })
    await client.receives(isChunk)
    await client.receives(({ method }) => method === '_own')
    network.disconnect()
    agent?.chunk(session, 'two')
    agent?.send({ method: '_own', params: { n: 2 } })
    await client.receives(isChunk, 2)
    await client.receives(({ method }) => method === '_own', 2)
    // The connection's cursor is after the response to `session/new`, too, which was 1 there.
    const again = client.sent.filter((one) => one.startsWith('GET')).slice(2)
    expect(again.sort()).toEqual(['GET own 2', `GET ${session} 1`])
    expect(texts(client.received)).toEqual(['one', 'two'])
  })

  it('resumes from a page of another origin without the header that would need a preflight', async () => {
    fakeBrowser({ url: 'http://page/' })
    onTestFinished(() => void vi.unstubAllGlobals())
    const found = scene()
    const client = clientOf(found)
    const network = interruptible(client)
    const { fate } = client
    const names = new Set<string>()
    client.fate = (call, handle) => {
      for (const [name] of call.headers) names.add(name)
      return (fate as Fate)(call, handle)
    }
    const session = await client.start()
    found.agents[0]?.chunk(session, 'one')
    await client.receives(isChunk)
    network.disconnect()
    found.agents[0]?.chunk(session, 'two')
    await client.receives(isChunk, 2)
    expect(client.sent).toContain(`GET ${session} 1`)
    expect(names).not.toContain('last-event-id')
  })

  it('can rely on the bridge to read the cursor from the query if the header is missing', async () => {
    const found = scene()
    const { id, agent, newSession } = await found.initialize()
    const { session, stream } = await newSession()
    for (const text of ['one', 'two', 'three']) agent.chunk(session, text)
    await stream.until(({ chunks }) => chunks.length === 3)
    const cursor = stream.cursor?.replace(/\d+$/, '1')
    const headers = { accept: 'text/event-stream', 'acp-connection-id': id, 'acp-session-id': session }
    const request = new Request(`http://host/acp?lastEventId=${cursor}`, { headers })
    const again = new Reader(await found.bridge.handleRequest(request), new AbortController())
    await again.until(({ chunks }) => chunks.length === 2)
    expect(again.chunks).toEqual(['two', 'three'])
  })

  it('skips a message that is larger than maxBufferSize, reports it, and continues', async () => {
    const found = scene()
    const client = clientOf(found, { maxBufferSize: 1000 })
    const session = await client.start()
    const [agent] = found.agents
    await client.send(prompt(session))
    for (const text of ['one', 'x'.repeat(5000), 'three']) agent?.chunk(session, text)
    await client.receives(isChunk, 2)
    expect(texts(client.received)).toEqual(['one', 'three'])
    const notified = client.received.filter(({ method }) => `${method}`.startsWith('_resumable'))
    expect(notified).toMatchObject([{ params: { reason: 'too_large', earliestAvailableId: 3 } }])
    // A response has no event ID, and its request must not wait forever.
    agent?.respond({ id: 1 }, { text: 'x'.repeat(5000) })
    expect((await client.receives(isResponseTo(1))).error).toMatchObject({ data: { code: 'too_large' } })
  })

  it.each([
    ['has no ids', undefined, 1],
    ['has ids', 'epoch:0', 0],
  ])('reports a gap after a disconnect only without event IDs (the server %s)', async (_, id, gaps) => {
    const client = clientOf(scene())
    const bodies = writeSessionStreams(client)
    const write = (text: string) => bodies.at(-1)?.enqueue(new TextEncoder().encode(`${text}\n\n`))
    const session = await client.start()
    await client.send(prompt(session))
    bodies[0]?.close()
    await until(() => bodies.length === 2)
    if (id) write(`id: ${id}\nevent: cursor\ndata:`)
    write('data: {"jsonrpc":"2.0","id":1,"result":{}}')
    await client.receives(isResponseTo(1))
    const notified = client.received.filter(({ method }) => `${method}`.startsWith('_resumable'))
    const gap = { params: { sessionId: session, reason: 'not_resumable' } }
    expect(notified).toMatchObject(Array(gaps).fill(gap))
  })

  it('retries a failed POST immediately when the browser is online again', async () => {
    const browser = fakeBrowser({ url: 'http://host/' })
    onTestFinished(() => void vi.unstubAllGlobals())
    const found = scene()
    const client = clientOf(found, { retryMs: 60_000, maxRetryMs: 60_000 })
    const session = await client.start()
    let failures = 1
    client.fate = ({ method }, handle) => (method === 'POST' && failures-- > 0 ? reset() : handle())
    const written = client.send(prompt(session))
    await settle()
    browser.goOnline()
    await within(written, 'the second POST')
    expect(found.agents[0]?.of('session/prompt')).toHaveLength(1)
  })

  it('gets the response to a request while a request of the agent is pending', async () => {
    const { agent, client, session } = await withPermissionRequest()
    // Inside the handler of the permission, before its response:
    await client.send({ id: 9, method: 'session/set_mode', params: { sessionId: session, modeId: 'x' } })
    agent?.respond(await agent.receives('session/set_mode'))
    await client.receives(isResponseTo(9))
  })

  it('keeps receiving while the user does not read', async () => {
    const found = scene()
    const stream = createAcpHttpStream('http://host/', {
      fetch: (url, init) => found.bridge.handleRequest(new Request(url, init)),
    })
    const writer = stream.writable.getWriter()
    await writer.write({ jsonrpc: '2.0', id: 0, method: 'initialize', params: {} })
    const [agent] = found.agents
    for (let n = 0; n < 1000; n++) agent?.send({ method: '_n', params: { n } })
    await until(() => found.bridge.stats().streams === 1)
    await settle()
    await writer.close()
    const read: Message[] = []
    const reader = stream.readable.getReader()
    for (let one = await reader.read(); !one.done; one = await reader.read()) read.push(one.value)
    expect(read.slice(1).map(({ params }) => params.n)).toEqual(Array.from({ length: 1000 }, (_, n) => n))
  })

  it('drops duplicates of a response and of a pending agent request', async () => {
    const client = clientOf(scene())
    // The bridge would drop an agent's duplicates itself.
    const bodies = writeSessionStreams(client)
    const sessionId = await client.start()
    await client.send(prompt(sessionId))
    const request = { jsonrpc: '2.0', id: 'p', method: 'session/request_permission', params: { sessionId } }
    const response = { jsonrpc: '2.0', id: 1, result: {} }
    const messages = [request, request, response, response, { method: '_end' }]
    bodies[0]?.enqueue(
      new TextEncoder().encode(messages.map((one) => `data: ${JSON.stringify(one)}\n\n`).join('')),
    )
    await client.receives(({ method }) => method === '_end')
    expect(client.received.slice(2).map(({ id, method }) => id ?? method)).toEqual(['p', 1, '_end'])
  })

  it.each([
    ['was refused', refused],
    ['was reset', reset],
    ['got 502', async () => new Response('bad gateway', { status: 502 })],
    ['got 429', async () => new Response('slow down', { status: 429 })],
  ])('retries a POST that %s', async (_, fail) => {
    const found = scene()
    const client = clientOf(found)
    const session = await client.start()
    let failures = 2
    client.fate = ({ method }, handle) => (method === 'POST' && failures-- > 0 ? fail() : handle())
    await client.send(prompt(session))
    await found.agents[0]?.receives('session/prompt')
    expect(client.sent.filter((one) => one === 'POST session/prompt')).toHaveLength(3)
  })

  it('delivers a prompt once if its 202 is lost', async () => {
    const found = scene()
    const client = clientOf(found)
    const session = await client.start()
    client.fate = losingResponses(3)
    await client.send(prompt(session))
    await settle()
    expect(client.sent.filter((one) => one === 'POST session/prompt')).toHaveLength(4)
    expect(found.agents[0]?.of('session/prompt')).toHaveLength(1)
  })

  it('delivers a response once if its 202 is lost', async () => {
    const { agent, client } = await withPermissionRequest()
    client.fate = losingResponses(2)
    await client.send({ id: 'p', result: {} })
    expect(client.sent.filter((one) => one === 'POST response p')).toHaveLength(3)
    expect(agent?.of('p')).toHaveLength(1)
  })

  it('retries a POST that times out', async () => {
    const found = scene()
    const client = clientOf(found, { connectTimeoutMs: 5 })
    const session = await client.start()
    let silent = 1
    client.fate = ({ method }, handle) =>
      method === 'POST' && silent-- > 0 ? new Promise(() => {}) : handle()
    await client.send(prompt(session))
    expect(found.agents[0]?.of('session/prompt')).toHaveLength(1)
  })

  it('retries initialize only if it was never sent', async () => {
    const found = scene()
    const client = clientOf(found)
    let failures = 2
    client.fate = (_, handle) => (failures-- > 0 ? refused() : handle())
    await client.send({ id: 0, method: 'initialize', params: {} })
    expect(client.sent.filter((one) => one === 'POST initialize')).toHaveLength(3)

    const unlucky = clientOf(found)
    unlucky.fate = reset
    await expect(unlucky.send({ id: 0, method: 'initialize', params: {} })).rejects.toThrow('fetch failed')
    expect(unlucky.sent).toEqual(['POST initialize'])
    await until(() => unlucky.outcome() instanceof TypeError)
  })

  it.each([503, 500, 404])('fails if initialize gets %i', async (status) => {
    const client = clientOf(scene())
    client.fate = async () => new Response('no', { status })
    await expect(client.send({ id: 0, method: 'initialize' })).rejects.toMatchObject({ status })
    expect(client.sent).toEqual(['POST initialize'])
  })

  it('fails if the first message is not initialize', async () => {
    const client = clientOf(scene())
    await expect(client.send({ id: 0, method: 'session/new' })).rejects.toThrow('initialize')
    expect(client.sent).toEqual([])
  })

  it('fails a request that the server rejects, and continues', async () => {
    const found = scene()
    const client = clientOf(found)
    const session = await client.start()
    await client.send({ id: 'x'.repeat(2000), method: '_x' })
    const { error } = await client.receives(({ id }) => `${id}`.length === 2000)
    expect(error).toMatchObject({ code: -32603, data: { status: 400, body: 'The id is too long' } })
    await client.send(prompt(session))
    await found.agents[0]?.receives('session/prompt')
  })

  it.each([
    [
      'a page that a gateway led to',
      () => new Response('<html>', { headers: { 'content-type': 'text/html' } }),
    ],
    ['an event stream', () => new Response('', { headers: { 'content-type': 'text/event-stream' } })],
  ])('treats %s as a rejection, since the message was not accepted', async (_, respond) => {
    const found = scene()
    const client = clientOf(found)
    const session = await client.start()
    client.fate = async ({ method }, handle) => (method === 'POST' ? respond() : handle())
    await client.send(prompt(session))
    const { error } = await client.receives(isResponseTo(1))
    expect(error).toMatchObject({ message: 'the server responded with 200', data: { status: 200 } })
    await expect(client.send({ method: '_x' })).rejects.toMatchObject({ status: 200 })
  })

  it('can still close a session after exceeding maxSessions', async () => {
    const found = scene({ limits: { maxSessions: 1 } })
    const client = clientOf(found)
    const session = await client.start()
    await client.send({ id: 1, method: 'session/load', params: { sessionId: 'one too many' } })
    const { error } = await client.receives(isResponseTo(1))
    expect(error).toMatchObject({ data: { status: 409, body: 'Too many sessions' } })
    await client.send({ id: 2, method: 'session/close', params: { sessionId: session } })
    found.agents[0]?.respond({ id: 2 })
    await client.receives(isResponseTo(2))
    expect(client.outcome()).toBeUndefined()
  })

  it.each(['', ' s', 'a\nb', '日本'])(
    'sends nothing for the session %j, which no header can carry',
    async (odd) => {
      const found = scene()
      const client = clientOf(found)
      const session = await client.start()
      const sent = client.sent.length
      await client.send({ id: 1, method: 'session/load', params: { sessionId: odd } })
      await client.send({ method: 'session/cancel', params: { sessionId: odd } })
      expect((await client.receives(isResponseTo(1))).error.message).toBe(
        'no stream is available to deliver the message',
      )
      await client.send({ method: '_x' })
      found.agents[0]?.chunk(session, 'unharmed')
      await client.receives(isChunk)
      expect(client.sent.slice(sent)).toEqual(['POST _x'])
    },
  )

  it('reports an expired session, fails its requests, and leaves the others alone', async () => {
    const found = scene({ sessionGraceMs: 1000 })
    const client = clientOf(found)
    const network = interruptible(client)
    const session = await client.start()
    const [agent] = found.agents
    await client.send(prompt(session))
    await client.send(prompt('another', 2))
    await client.send({ id: 7, method: '_x', params: {} })
    await until(() => found.bridge.stats().streams === 3)
    const clock = fakeClock()
    network.down = (id) => id === session
    network.disconnect()
    await settle()
    await clock.pass(1100)
    network.down = () => false
    await clock.pass(100)
    const notified = await client.receives(({ method }) => method === '_resumable_bus/session_expired')
    expect(notified.params).toEqual({ sessionId: session })
    const failed = await client.receives(isResponseTo(1))
    expect(failed.error).toMatchObject({ data: { code: 'session_expired', sessionId: session } })
    agent?.respond({ id: 7 }, {})
    await client.receives(isResponseTo(7))
    agent?.respond({ id: 2 }, {})
    await client.receives(isResponseTo(2))
    expect(agent?.of('session/cancel')).toHaveLength(1)
    expect(agent?.of('session/load')).toEqual([])
    // The next request starts a new stream.
    await client.send({ id: 3, method: 'session/load', params: { sessionId: session } })
    agent?.chunk(session, 'loaded')
    await client.receives(isChunk)
  })

  it('continues a session whose request reached the bridge before its stream did', async () => {
    const found = scene({ sessionGraceMs: 1000 })
    const client = clientOf(found)
    const network = interruptible(client)
    const session = await client.start()
    const [agent] = found.agents
    agent?.chunk(session, 'before')
    await client.receives(isChunk)
    const clock = fakeClock()
    network.down = () => true
    network.disconnect()
    await settle()
    await clock.pass(1100)
    await client.send(prompt(session))
    agent?.chunk(session, 'after')
    agent?.respond({ id: 1 }, {})
    network.down = () => false
    await clock.pass(100)
    await client.receives(isResponseTo(1))
    expect(texts(client.received)).toEqual(['before', 'after'])
    expect(client.received.filter(({ method }) => `${method}`.startsWith('_resumable'))).toMatchObject([
      { method: '_resumable_bus/state_resync_required', params: { reason: 'epoch_reset' } },
    ])
  })

  it("ends normally after the agent's last messages", async () => {
    const found = scene()
    const client = clientOf(found)
    const session = await client.start()
    const [agent] = found.agents
    await client.send(prompt(session))
    agent?.chunk(session, 'last words')
    agent?.exit()
    await until(() => client.outcome() !== undefined)
    expect(client.outcome()).toBe(true)
    expect(texts(client.received)).toEqual(['last words'])
    expect(client.received.find(isResponseTo(1))).toMatchObject({
      error: { message: 'the agent is no longer running' },
    })
  })

  it.each([
    ['a notification', { method: 'session/cancel', params: { sessionId: 's1' } }],
    ['a response', { id: 'p', result: {} }],
    ['a request about the session', { id: 2, method: 'session/set_mode', params: { sessionId: 's1' } }],
    ['a request about no session', { id: 2, method: '_x' }],
  ])("reads the agent's last messages even if %s arrives after its exit", async (_, message: Message) => {
    const found = scene()
    const client = clientOf(found)
    const network = interruptible(client)
    const session = await client.start()
    const [agent] = found.agents
    await client.send(prompt(session))
    agent?.requestPermission(session, 'p')
    await client.receives(({ id }) => id === 'p')
    network.down = () => true
    network.disconnect()
    agent?.chunk(session, 'last words')
    agent?.exit()
    await until(() => found.bridge.stats().pending < 2, 'the agent to be gone')
    await client.send(message)
    network.down = () => false
    await until(() => client.outcome() !== undefined)
    expect(client.outcome()).toBe(true)
    expect(texts(client.received)).toEqual(['last words'])
    expect(client.received.find(isResponseTo(1))).toMatchObject({
      error: { message: 'the agent is no longer running' },
    })
    if (message.id === 2) {
      const data = { status: 409, body: 'the agent is no longer running' }
      expect(client.received.find(isResponseTo(2))).toMatchObject({ error: { data } })
    }
  })

  it('closes the stream of a session that was closed, and does not request it again', async () => {
    const found = scene()
    const client = clientOf(found)
    const session = await client.start()
    const [agent] = found.agents
    await client.send({ id: 3, method: 'session/close', params: { sessionId: session } })
    agent?.respond({ id: 3 })
    await client.receives(isResponseTo(3))
    await until(() => found.bridge.stats().streams === 1)
    await settle(20)
    expect(client.sent.filter((one) => one.startsWith(`GET ${session}`))).toHaveLength(1)
    expect(client.outcome()).toBeUndefined()
  })

  it.each(['close', 'cancel'] as const)(
    'closes its connection on the server when it ends (%s)',
    async (how) => {
      const found = scene()
      const client = clientOf(found)
      await client.start()
      await within(client[how](), 'the end')
      expect(client.sent.at(-1)).toBe('DELETE')
      await until(() => found.bridge.stats().connections === 0)
      await until(() => client.outcome() === true)
    },
  )

  it.each([
    ['a POST that is being retried', 'POST _x', refused],
    ['a POST that gets no response', 'POST _x', () => new Promise<never>(() => {})],
    ['`initialize`', 'POST initialize', () => new Promise<never>(() => {})],
  ])('is aborted in the middle of %s, and tells the server', async (_, what, fate) => {
    const found = scene()
    const stream = createAcpHttpStream('http://host/acp', {
      fetch: (url, init) => {
        sent.push([init.method, init.body ? JSON.parse(init.body as string).method : ''].join(' '))
        return sent.at(-1) === what ? fate() : found.bridge.handleRequest(new Request(url, init))
      },
      retryMs: 1,
    })
    const sent: string[] = []
    const writer = stream.writable.getWriter()
    writer.closed.catch(() => {})
    for (const message of [
      { id: 0, method: 'initialize' },
      { id: 1, method: '_x' },
    ])
      writer.write({ jsonrpc: '2.0', ...message }).catch(() => {})
    await until(() => sent.includes(what))
    await within(writer.abort(), 'the end')
    expect(found.bridge.stats().connections).toBe(0)
    const reader = stream.readable.getReader()
    while (!(await reader.read()).done);
  })

  it('ends with its signal', async () => {
    const found = scene()
    const controller = new AbortController()
    const client = clientOf(found, { signal: controller.signal })
    await client.start()
    controller.abort()
    await until(() => client.outcome() === true && found.bridge.stats().connections === 0)
    await expect(client.send({ method: '_x' })).rejects.toThrow('closed')
  })

  it.each([
    ['its headers', { authorization: 'Bearer x' }],
    ['the result of a headers function', async () => ({ authorization: 'Bearer x' })],
  ])('sends %s with every request', async (_, headers) => {
    const seen = new Set<string | null>()
    const found = scene({
      authorize(request) {
        seen.add(request.headers.get('authorization'))
        return 'ada'
      },
    })
    const client = clientOf(found, { headers })
    await client.start()
    await client.close()
    expect([...seen]).toEqual(['Bearer x'])
  })

  it.each([
    ['url', 7, {}],
    ['fetch', 'http://host/', { fetch: 1 }],
    ['headers', 'http://host/', { headers: 1 }],
    ['retryMs', 'http://host/', { retryMs: '1' }],
    ['maxRetries', 'http://host/', { maxRetries: null }],
    ['connectTimeoutMs', 'http://host/', { connectTimeoutMs: {} }],
    ['onRetry', 'http://host/', { onRetry: 1 }],
    ['signal', 'http://host/', { signal: {} }],
    ['options', 'http://host/', 7],
  ])('rejects a %s of the wrong type', (name, url, options) => {
    const make = () => createAcpHttpStream(url as never, options as never)
    expect(make).toThrow(TypeError)
    expect(make).toThrow(new RegExp(`^${name} `))
  })

  it.each([
    ['url', '/secret', {}],
    ['url', 'http://user:secret@host/', {}],
    ['headers', 'http://host/', { headers: { authorization: 'Bearer secret\n' + 'x' } }],
  ])('immediately rejects a %s that the platform cannot send, without quoting it', (name, url, options) => {
    const make = () => createAcpHttpStream(url, options)
    expect(make).toThrow(TypeError)
    expect(make).toThrow(name)
    expect(make).not.toThrow(/secret/)
  })

  it('accepts any URL if there is a custom fetch', async () => {
    const urls: string[] = []
    const fetch = async (url: string) => {
      urls.push(url)
      return new Response(null, { status: 404 })
    }
    const writer = createAcpHttpStream('/acp', { fetch }).writable.getWriter()
    const message = { jsonrpc: '2.0', id: 0, method: 'initialize' } as const
    await expect(writer.write(message)).rejects.toMatchObject({ status: 404 })
    expect(urls).toEqual(['/acp'])
  })
})
