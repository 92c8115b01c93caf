/** The rules that every server API must follow on every host, each across a disconnect. */

import { beforeAll, describe, expect, test } from 'vitest'
import { connectBus, connectChannels } from '../../src/client/index.ts'
import type { Frame } from '../../src/index.ts'
import { createAcpHttpStream } from '../../src/integrations/acp/index.ts'
import { resumingFetch } from '../../src/integrations/fetch/index.ts'
import { copyPrograms, link, usePackedProject } from '../package/support/project.ts'
import type { Message } from '../support/acp/agent.ts'
import { textReader } from '../support/fetch/answers.ts'
import { heard } from '../support/http/client.ts'
import { WebStream } from '../support/http/surfaces.ts'
import { until } from '../support/until.ts'
import { HOSTS, PACKAGES } from './server-apis/hosts.ts'
import { useHost } from './server-apis/server.ts'
import { describeHost } from './support.ts'

const JSON_POST = { method: 'POST', body: '{"a":1}', type: 'application/json' }
const TEXT_POST = { method: 'POST', body: 'why', type: 'text/plain' }

/** The IDs of the events, as they arrive. */
function idsOf(frames: AsyncIterable<Frame>): unknown[] {
  const ids: unknown[] = []
  const read = async () => {
    for await (const frame of frames) if (frame.type === 'tick') ids.push(frame.id)
  }
  read().catch((error) => ids.push(error))
  return ids
}

/** An ACP client that has opened a session. `next` reads up to the first message that matches. */
async function openSession(...args: Parameters<typeof createAcpHttpStream>) {
  const stream = createAcpHttpStream(...args)
  const [writer, reader] = [stream.writable.getWriter(), stream.readable.getReader()]
  const texts: string[] = []
  const send = (members: object) => writer.write({ jsonrpc: '2.0', ...members } as never)
  async function next(matches: (message: Message) => boolean): Promise<Message> {
    for (;;) {
      const message = (await reader.read()).value as Message
      if (message.method === 'session/update') texts.push(message.params.update.content.text)
      if (matches(message)) return message
    }
  }
  await send({ id: 1, method: 'initialize', params: { protocolVersion: 1 } })
  await next(({ id }) => id === 1)
  await send({ id: 2, method: 'session/new', params: { cwd: '/', mcpServers: [] } })
  await next(({ id }) => id === 2)
  return { texts, send, next, close: () => reader.cancel() }
}

describeHost('server APIs', () => {
  const project = usePackedProject()

  beforeAll(async () => {
    await copyPrograms(project(), 'test/hosts/server-apis')
    await link(project(), ...PACKAGES)
  })

  const deployments = HOSTS.flatMap((host) => host.runtimes.map((runtime) => ({ ...host, runtime })))

  describe.each(deployments)('$name on $runtime', ({ runtime, program, hasNodeApis }) => {
    const begin = useHost(project, runtime, program)

    describe.each(hasNodeApis ? ['sseResponse', 'serveSse'] : ['sseResponse'])('%s', (route) => {
      test('delivers each event once across a disconnect, and releases a client that leaves', async () => {
        const { urlOf, signal, reaches, unsubscribes, publish, disconnect, leave } = await begin()
        const ids = idsOf(connectBus(urlOf(route), { signal, lastEventId: 0 }))
        await reaches({ subscribers: 1 })
        await publish()
        await expect.poll(() => ids).toEqual([1])
        disconnect()
        await publish()
        await publish()
        await expect.poll(() => ids).toEqual([1, 2, 3])
        leave()
        await unsubscribes()
      })

      test('streams to a POST with a body, uncompressed, each event as it comes', async () => {
        const { urlOf, signal, unsubscribes, publish, disconnect } = await begin()
        const headers = { 'content-type': JSON_POST.type }
        const stream = new WebStream(await fetch(urlOf(route), { ...JSON_POST, headers, signal }))
        expect(stream.headers.get('content-type')).toBe('text/event-stream')
        expect(stream.headers.get('content-encoding')).toBe(null)
        for (const count of [1, 2]) {
          await publish()
          await heard(stream, ({ ids }) => ids.length === count)
        }
        expect(stream.transcript.said).toEqual(['retry 50', 'cursor e:0', 'e:1 tick', 'e:2 tick'])
        disconnect()
        await unsubscribes()
      })

      test('resumes by header and by query, and responds with 204 after the last event', async () => {
        const { urlOf, publish, end } = await begin()
        for (const step of [publish, publish, end]) await step()
        const resume = (cursor: string) => [
          fetch(urlOf(route), { headers: { 'last-event-id': cursor } }),
          fetch(`${urlOf(route)}&lastEventId=${cursor}`),
        ]
        for (const response of await Promise.all(resume('e:1'))) {
          expect((await response.text()).match(/"id":\d+/g)).toEqual(['"id":2'])
        }
        for (const response of await Promise.all(resume('e:2'))) expect(response.status).toBe(204)
      })
    })

    describe.each(hasNodeApis ? ['channelsResponse', 'serveChannels'] : ['channelsResponse'])(
      '%s',
      (route) => {
        test.each([
          { method: 'GET', count: 3 },
          { method: 'POST', count: 150 },
        ])('resumes $count channels by $method, and releases them', async ({ method, count }) => {
          const { urlOf, signal, reaches, unsubscribes, publish, disconnect, leave } = await begin()
          const methods = new Set<string>()
          const connection = connectChannels(urlOf(route), {
            signal,
            fetch: (url, init) => {
              methods.add(init?.method ?? 'GET')
              return fetch(url, init)
            },
          })
          const lists = Array.from({ length: count }, (_, n) =>
            idsOf(connectBus(connection.channel(`a-room-with-a-long-name-${n}`), { lastEventId: 0 })),
          )
          await reaches({ subscribers: count })
          await publish()
          await until(() => lists.every((ids) => ids.length > 0))
          disconnect()
          await publish()
          await expect.poll(() => lists).toEqual(Array(count).fill([1, 2]))
          expect(methods).toContain(method)
          leave()
          await unsubscribes()
        })
      },
    )

    describe('resumable', () => {
      async function start(post = JSON_POST) {
        const scene = await begin()
        const send = resumingFetch({ onAbort: 'detach' })
        const headers = { ...scene.headers, 'content-type': post.type }
        const response = await send(scene.urlOf('chat'), { ...post, headers, signal: scene.signal })
        expect(response.status).toBe(200)
        const reader = textReader(response)
        expect(await reader.next()).toBe('0')
        return { ...scene, reader, stop: () => send.stop() }
      }

      test.each([JSON_POST, TEXT_POST])('runs once for $type, and resumes at the last byte', async (post) => {
        const { reader, disconnect, publish, end, reaches } = await start(post)
        for (const text of ['1', '2']) {
          disconnect()
          await publish()
          expect(await reader.next()).toBe(text)
        }
        await end()
        expect(await reader.next()).toBe(undefined)
        await reaches({ bodies: [post.body], isAborted: false })
      })

      test('aborts the handler at a stop', async () => {
        const { stop, reaches } = await start()
        await stop()
        await reaches({ isAborted: true })
      })

      test('replays a run to its owner after a reload, and to nobody else', async () => {
        const { urlOf, headers, leave, publish, end } = await start()
        leave()
        await publish()
        const stranger = await fetch(urlOf('replay'), { headers: { 'x-user': 'bob' } })
        const owner = await resumingFetch()(urlOf('replay'), { headers })
        await end()
        expect([stranger.status, await owner.text()]).toEqual([404, '01'])
      })

      test('gives the handler the same request with a key as without one', async () => {
        const { urlOf, headers } = await begin()
        const init = { ...TEXT_POST, headers: { ...headers, cookie: 'theme=dark' } }
        const plain = await (await fetch(urlOf('describe'), init)).json()
        expect(plain).toMatchObject({ user: headers['x-user'] })
        expect(await (await resumingFetch()(urlOf('describe'), init)).json()).toEqual(plain)
      })
    })

    describe('the ACP bridge', () => {
      test('finishes a turn whose permission is granted across a disconnect', async () => {
        const { urlOf, headers, disconnect } = await begin()
        const { send, next, texts, close } = await openSession(urlOf('acp'), { headers })
        await send({ id: 3, method: 'session/prompt', params: { sessionId: 's', prompt: [] } })
        const { id } = await next(({ method }) => method === 'session/request_permission')
        disconnect()
        await send({ id, result: { outcome: { outcome: 'selected', optionId: 'allow' } } })
        const { result } = await next((message) => message.id === 3)
        expect([texts, result]).toEqual([['before', 'allow'], { stopReason: 'end_turn' }])
        await close()
      })

      test('releases the agent of a client that vanishes', async () => {
        const { urlOf, headers, signal, leave, reaches } = await begin()
        const { close } = await openSession(urlOf('acpWithShortGrace'), {
          headers,
          fetch: (url, init) => fetch(url, { ...init, signal }),
        })
        leave()
        await reaches({ isAborted: true })
        await close()
      })
    })
  })
})
