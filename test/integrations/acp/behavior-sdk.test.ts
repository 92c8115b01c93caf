/* The SDK's own version 2 clients, over loopback sockets. */

import { createHttpStream } from '@agentclientprotocol/sdk/experimental/http-client'
import { client } from '@agentclientprotocol/sdk/experimental/v2'
import { createWebSocketStream } from '@agentclientprotocol/sdk/experimental/ws-client'
import { describe, expect, onTestFinished, test } from 'vitest'
import { WebSocket } from 'ws'
import type { Message } from '../../support/acp/agent.ts'
import { socketScene } from '../../support/acp/socket.ts'
import { until } from '../../support/until.ts'
import { ModelAgent, SESSION } from './support/model-agent.ts'
import { View } from './support/view.ts'

const STREAMS = [
  ['HTTP', (url: string) => createHttpStream(url)],
  ['WebSocket', (url: string) => createWebSocketStream(url.replace('http', 'ws'), { WebSocket })],
] as const

describe.each(STREAMS)('over %s', (_, createStream) => {
  async function connect(url: string) {
    const view = new View(2)
    const kinds: string[] = []
    const permissions: { signal: AbortSignal; select(optionId: string): void }[] = []
    const connection = client({ name: 'sdk' })
      .onNotification('session/update', ({ params }) => {
        kinds.push(params.update.sessionUpdate)
        view.apply(params.sessionId, params.update)
      })
      .onRequest(
        'session/request_permission',
        ({ signal }) =>
          new Promise<Message>((resolve) => {
            permissions.push({
              signal,
              select: (optionId) => resolve({ outcome: { outcome: 'selected', optionId } }),
            })
          }),
      )
      .connect(createStream(url))
    onTestFinished(() => connection.close())
    const { agent } = connection
    await agent.request('initialize', { protocolVersion: 2, info: { name: 'sdk', version: '1' } })
    return {
      agent,
      kinds,
      permissions,
      close: () => connection.close(),
      state: () => view.session(SESSION).values.state,
      shows: (text: string) => until(() => view.text(SESSION) === text, text),
      prompt: (text: string) =>
        agent.request('session/prompt', { sessionId: SESSION, prompt: [{ type: 'text', text }] }),
      resume: () =>
        agent.request('session/resume', { sessionId: SESSION, cwd: '/', replayFrom: { type: 'start' } }),
    }
  }

  async function startTurn() {
    const agent = new ModelAgent(2)
    const { url } = await socketScene({ connectAgent: agent.connect, authorize: () => 'ada' })
    const first = await connect(url)
    await first.agent.request('session/new', { cwd: '/' })
    await first.prompt('go')
    agent.say('one ')
    await first.shows('[go]one ')
    return { url, agent, first }
  }

  test('a client resumes a turn that a closed client began, and prompts during it', async () => {
    const { url, agent, first } = await startTurn()
    first.close()
    const second = await connect(url)
    await second.resume()
    await second.shows('[go]one ')
    await until(() => second.state()?.state === 'running')

    agent.say('two')
    expect(await second.prompt('more')).toHaveProperty('messageId')
    agent.finish()
    await until(() => second.state().stopReason === 'end_turn')
    await second.shows('[go]one two[more]')
    expect(second.kinds.filter((kind) => kind === 'replay_complete')).toHaveLength(1)
    expect(agent.signals).toHaveLength(1)
  })

  test('a second client responds to a pending permission request, which the first then dismisses', async () => {
    const { url, agent, first } = await startTurn()
    const id = agent.requestPermission()
    await until(() => first.permissions.length === 1)
    const second = await connect(url)
    await second.resume()
    await until(() => second.permissions.length === 1)

    second.permissions[0]?.select('yes')
    await until(() => first.permissions[0]?.signal.aborted === true && agent.responsesTo(id).length > 0)
    expect(agent.responsesTo(id)).toMatchObject([{ result: { outcome: { optionId: 'yes' } } }])
    expect(first.kinds).not.toContain('replay_complete')
  })

  test('a client that resumes its own session shows nothing twice', async () => {
    const { agent, first } = await startTurn()
    await first.resume()
    expect(first.kinds.slice(-2)).toEqual(['replay_complete', 'state_update'])
    agent.say('two')
    await first.shows('[go]one two')
  })
})
