/** The client stream of this package on a bridge in the same process, with a network that the test controls. */

import { onTestFinished } from 'vitest'
import {
  type AcpClientStream,
  type AcpHttpStreamOptions,
  createAcpHttpStream,
} from '../../../src/integrations/acp/index.ts'
import { until } from '../until.ts'
import type { Message } from './agent.ts'
import type { Scene } from './bridge.ts'

type Fetch = NonNullable<AcpHttpStreamOptions['fetch']>

/** Decides what happens to a request. `handle` passes it to the bridge. */
export type Fate = (
  call: { method: string; headers: Headers; body: Message },
  handle: () => Promise<Response>,
) => Promise<Response>

/** The user of a stream. */
export interface User {
  readonly stream: AcpClientStream
  readonly received: Message[]
  /** What ended `readable`, or `true` if it closed normally. */
  readonly outcome: () => unknown
  send(message: Message): Promise<void>
  /** The n-th message that matches. */
  receives(condition: (message: Message) => boolean, times?: number): Promise<Message>
  close(): Promise<void>
  cancel(): Promise<void>
  /** Initializes the connection, and starts a session. */
  start(): Promise<string>
}

export interface Client extends User {
  /** `POST initialize`, `GET s1 5`, `DELETE` in the order in which they were sent. */
  readonly sent: string[]
  fate: Fate | undefined
}

/** A client of a bridge in the same process. The test may put another bridge in its place. */
export function clientOf(server: Pick<Scene, 'bridge'>, options: AcpHttpStreamOptions = {}): Client {
  const sent: string[] = []
  const fetch: Fetch = async (url, init) => {
    const { method = 'GET', body, signal } = init
    const headers = new Headers(init.headers)
    const message = body ? JSON.parse(body as string) : {}
    const about = message.method ?? (message.id === undefined ? '' : `response ${message.id}`)
    const lastEventId = headers.get('last-event-id') ?? new URL(url).searchParams.get('lastEventId')
    const cursor = lastEventId?.replace(/.*:/, '')
    const session = headers.get('acp-session-id') ?? 'own'
    sent.push([method, method === 'GET' ? `${session} ${cursor}` : about].join(' ').trim())
    signal?.throwIfAborted()
    const handle = () => server.bridge.handleRequest(new Request(url, init))
    return client.fate ? client.fate({ method, headers, body: message }, handle) : handle()
  }
  const settings = { fetch, retryMs: 1, maxRetryMs: 5, ...options }
  const user = userOf(createAcpHttpStream('http://host/acp', settings))
  const client: Client = {
    ...user,
    sent,
    fate: undefined,
    async start() {
      const session = await user.start()
      await until(() => sent.some((one) => one.startsWith(`GET ${session}`)))
      return session
    },
  }
  return client
}

export function userOf(stream: AcpClientStream): User {
  const received: Message[] = []
  let outcome: unknown
  const writer = stream.writable.getWriter()
  writer.closed.catch(() => {})
  const reader = stream.readable.getReader()
  const reading = (async () => {
    for (;;) {
      const { done, value } = await reader.read()
      if (done) return
      received.push(value)
    }
  })()
  reading.then(
    () => {
      outcome = true
    },
    (error) => {
      outcome = error
    },
  )
  onTestFinished(() => writer.abort().catch(() => {}))
  const user: User = {
    stream,
    received,
    outcome: () => outcome,
    send: (message) => writer.write({ jsonrpc: '2.0', ...message }),
    async receives(condition, times = 1) {
      await until(
        () => received.filter(condition).length >= times,
        `${condition} in ${JSON.stringify(received)}`,
      )
      return received.filter(condition)[times - 1]
    },
    close: () => writer.close(),
    cancel: () => reader.cancel(),
    async start() {
      await user.send({ id: 'i', method: 'initialize', params: { protocolVersion: 1 } })
      await user.send({ id: 'n', method: 'session/new', params: { cwd: '/', mcpServers: [] } })
      return (await user.receives(({ id }) => id === 'n')).result.sessionId
    },
  }
  return user
}

export const prompt = (sessionId: string, id: unknown = 1) => ({
  id,
  method: 'session/prompt',
  params: { sessionId, prompt: [] },
})
export const isChunk = ({ method }: Message) => method === 'session/update'
export const isResponseTo = (to: unknown) => (message: Message) =>
  message.method === undefined && message.id === to
export const texts = (messages: Message[]) =>
  messages.filter(isChunk).map(({ params }) => params.update.content.text)

/** Lets the test disconnect the client's event streams, and fail new ones. */
export function interruptible(client: Client) {
  const live = new Set<AbortController>()
  const network = {
    down: (_session: string | null): boolean => false,
    disconnect() {
      for (const one of live) one.abort(new Error('disconnected'))
      live.clear()
    },
  }
  client.fate = async ({ method, headers }, handle) => {
    if (method !== 'GET') return handle()
    if (network.down(headers.get('acp-session-id'))) return reset()
    const response = await handle()
    if (!response.ok || !response.body) return response
    const { readable, writable } = new TransformStream()
    const connection = new AbortController()
    live.add(connection)
    response.body.pipeTo(writable, { signal: connection.signal }).catch(() => {})
    return new Response(readable, response)
  }
  return network
}

export const refused = () =>
  Promise.reject(Object.assign(new TypeError('fetch failed'), { cause: { code: 'ECONNREFUSED' } }))
export const reset = () =>
  Promise.reject(Object.assign(new TypeError('fetch failed'), { cause: { code: 'ECONNRESET' } }))
