/* Claude and Codex through `attachSession` and the official SDK, in both protocol versions. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { client as clientV1 } from '@agentclientprotocol/sdk'
import { client as clientV2 } from '@agentclientprotocol/sdk/experimental/v2'
import { afterAll, beforeAll, describe, expect, onTestFailed, onTestFinished, test } from 'vitest'
import { WebSocket } from 'ws'
import {
  type AttachedSession,
  type AttachSessionOptions,
  attachSession,
  createAcpHttpStream,
  createAcpWebSocketStream,
} from '../../src/integrations/acp/index.ts'
import { chaosProxy } from '../support/network/chaos-proxy.ts'
import { until } from '../support/until.ts'
import { Deployment, WAIT_MS } from './deployment.ts'
import { words } from './model.ts'
import { TRANSPORTS, type Transport } from './page.ts'
import { AGENT_VERSIONS, SKIPPED } from './programs.ts'
import { type ChatMessage, type Message, View } from './view.ts'

const TIMEOUT_MS = 240_000
const DONE = { state: 'idle', stopReason: 'end_turn' }
const STOPPED = { state: 'idle', stopReason: 'cancelled' }

interface Dialog {
  readonly signal: AbortSignal
  allow(): void
}

/** An app that only renders and asks. It is closed after the test. */
class App {
  readonly session: AttachedSession<unknown>
  readonly #dialogs: Dialog[] = []
  #view = new View()
  resets = 0
  activity: ReadonlyMap<string, string> = new Map()

  constructor(
    deployment: Deployment,
    transport: Transport,
    port: number,
    options?: Partial<AttachSessionOptions>,
  ) {
    const url = `http://127.0.0.1:${port}/acp`
    const retries = { retryMs: 10, maxRetryMs: 100 }
    const stream =
      transport === 'http'
        ? createAcpHttpStream(url, retries)
        : createAcpWebSocketStream(url, { ...retries, WebSocket })
    const app = ((deployment.agent.version === 1 ? clientV1 : clientV2) as Message)()
      .onNotification('session/update', ({ params }: Message) => this.#view.apply(params.update))
      .onRequest('session/request_permission', (request: Message) => this.#ask(request))
    const onReset = () => {
      this.#view = new View()
      this.resets++
    }
    this.session = attachSession(app, stream, {
      name: 'app',
      cwd: deployment.cwd,
      onReset,
      onActivity: (activity) => {
        this.activity = activity
      },
      ...options,
    })
    onTestFinished(() => this.session.close())
    onTestFailed(() => console.error(`An app over ${transport}:`, this.session.state, this.conversation))
  }

  /** In version 1, Codex sends its warning about the mock model as a message. */
  get conversation(): ChatMessage[] {
    return this.#view.conversation.filter(({ text }) => !text.startsWith('Warning: Model metadata'))
  }

  async untilDialog(): Promise<Dialog> {
    await until(() => this.#dialogs.length > 0, 'a dialog', WAIT_MS)
    return this.#dialogs.shift() as Dialog
  }

  untilText(text: string): Promise<void> {
    return until(() => this.#view.text('agent').includes(text), `the text ${text}`, WAIT_MS)
  }

  /** Waits until the app shows exactly these messages, and no turn is running. */
  async expectSettled(conversation: ChatMessage[]): Promise<void> {
    const shown = () => {
      const { status, turn, isIncomplete } = this.session.state
      return [status, turn.state === 'running', isIncomplete, this.conversation]
    }
    await expect.poll(shown, { timeout: WAIT_MS }).toEqual(['live', false, false, conversation])
  }

  #ask({ params, signal }: Message): Promise<object> {
    const { optionId } = params.options.find(({ kind }: Message) => kind === 'allow_once')
    return new Promise((resolve, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason))
      this.#dialogs.push({ signal, allow: () => resolve({ outcome: { outcome: 'selected', optionId } }) })
    })
  }
}

/** A prompt and the agent's reply, which is complete unless `count` is given. */
function turn(prompt: string, count?: number): ChatMessage[] {
  const [name, total] = prompt.split(' ').slice(-2) as [string, string]
  return [
    { role: 'user', text: prompt },
    { role: 'agent', text: words(name, count ?? Number(total)) },
  ]
}

describe.skipIf(SKIPPED !== undefined).each(AGENT_VERSIONS)('$name in version $version', (agent) => {
  test('an inbox follows a turn with an approval', { timeout: TIMEOUT_MS }, async () => {
    const deployment = await Deployment.start(agent)
    onTestFinished(() => deployment.close(), TIMEOUT_MS)
    const inbox = new App(deployment, 'websocket', deployment.port, { lazy: true })
    const app = new App(deployment, 'http', deployment.port)
    const sessionId = await app.session.ready
    const activity = () => expect.poll(() => [...inbox.activity], { timeout: WAIT_MS })
    deployment.model.hold('watched', 2)
    const ended = app.session.prompt('touch say watched 5')
    const dialog = await app.untilDialog()
    await activity().toEqual([[sessionId, 'requires_action']])
    dialog.allow()
    await activity().toEqual([[sessionId, 'running']])
    deployment.model.hold('watched', Infinity)
    expect(await ended).toEqual(DONE)
    await activity().toEqual([])
    expect(inbox.session.state).toMatchObject({ status: 'live', sessionId: undefined })
  })
})

const CASES = AGENT_VERSIONS.filter(({ name }) => name === 'claude' || name === 'codex').flatMap((agent) =>
  TRANSPORTS.map((transport) => ({ ...agent, transport })),
)

describe.skipIf(SKIPPED !== undefined).each(CASES)(
  '$name in version $version over $transport',
  { timeout: TIMEOUT_MS },
  ({ transport, ...agent }) => {
    let deployment: Deployment

    beforeAll(async () => {
      deployment = await Deployment.start(agent)
    })

    afterAll(() => deployment.close(), TIMEOUT_MS)

    function start(port = deployment.port): App {
      onTestFailed(() => console.error(`The agent's stderr:\n${deployment.stderr}`))
      return new App(deployment, transport, port)
    }

    /** Another device of the same user, on the other transport. It knows only the session's ID. */
    async function secondClient({ session }: App): Promise<App> {
      const other = transport === 'http' ? 'websocket' : 'http'
      const app = new App(deployment, other, deployment.port, { sessionId: await session.ready })
      await app.session.ready
      return app
    }

    const exists = (file: string) => existsSync(join(deployment.cwd, file))

    test('a prompt resolves once the view has it and its reply', async () => {
      const app = start()
      expect(await app.session.prompt('say first 20')).toEqual(DONE)
      expect(app.conversation).toEqual(turn('say first 20'))
    })

    test('a second client joins an empty conversation, and grants the permission of the first', async () => {
      const one = start()
      const two = await secondClient(one)
      const ended = one.session.prompt('touch say allowed 5')
      const [unanswered, dialog] = [await one.untilDialog(), await two.untilDialog()]
      expect(exists('allowed.txt')).toBe(false)
      dialog.allow()
      expect(await ended).toEqual(DONE)
      expect([exists('allowed.txt'), unanswered.signal.aborted]).toEqual([true, true])
      for (const app of [one, two]) await app.expectSettled(turn('touch say allowed 5'))
    })

    test('Stop ends a reply', async () => {
      const app = start()
      deployment.model.hold('endless', 10)
      const ended = app.session.prompt('say endless 20')
      await app.untilText('endless10')
      app.session.stop()
      expect(await ended).toEqual(STOPPED)
      expect(await app.session.prompt('say again 5')).toEqual(DONE)
      expect(app.conversation).toEqual([...turn('say endless 20', 10), ...turn('say again 5')])
    })

    test.for([
      { outcome: 'dismisses the dialogs of both clients', clicks: false },
      { outcome: 'wins over a click that follows it at once', clicks: true },
    ])('Stop $outcome', async ({ clicks }) => {
      const one = start()
      const two = await secondClient(one)
      const ended = one.session.prompt('touch say stopped 3')
      const [own, other] = [await one.untilDialog(), await two.untilDialog()]
      one.session.stop()
      if (clicks) own.allow()
      expect(await ended).toEqual(STOPPED)
      // The SDK may read the cancellation a task later, and does not abort the signal of a handler that has responded by then.
      const unanswered = clicks ? [other] : [own, other]
      await until(() => unanswered.every(({ signal }) => signal.aborted), 'the dialogs to close', WAIT_MS)
      expect(await two.session.prompt('say next 3')).toEqual(DONE)
      expect(exists('stopped.txt')).toBe(false)
    })

    test('a turn continues across disconnects, and runs once', async () => {
      const proxy = await chaosProxy(deployment.port)
      const app = start(proxy.port)
      deployment.model.hold('flaky', 50)
      const ended = app.session.prompt('say flaky 200')
      for (let count = 50; count < 200; count += 50) {
        await app.untilText(`flaky${count}`)
        proxy.cut()
        deployment.model.hold('flaky', count + 50)
      }
      expect(await ended).toEqual(DONE)
      expect(app.conversation).toEqual(turn('say flaky 200'))
      expect(deployment.forwarded(await app.session.ready)).toEqual(['session/prompt'])
    })

    test('a conversation continues after a restart of the bridge', async () => {
      const one = start()
      await one.session.prompt('say old 20')
      const { resets } = one
      await deployment.restart()
      await until(() => one.resets > resets, 'the history', WAIT_MS)
      expect(await one.session.prompt('say new 20')).toEqual(DONE)
      expect(deployment.model.lastRequest).toContain('say old 20')
      for (const app of [one, await secondClient(one)])
        await app.expectSettled([...turn('say old 20'), ...turn('say new 20')])
    })
  },
)
