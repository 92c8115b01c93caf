/* Real agents from npm behind the bridge, against the mock model. Every scenario runs for every agent and transport. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import {
  afterAll,
  afterEach,
  beforeAll,
  describe,
  expect,
  onTestFailed,
  onTestFinished,
  test,
  vi,
} from 'vitest'
import type { AcpBridgeOptions, AcpDiagnostic } from '../../src/integrations/acp/index.ts'
import { chaosProxy } from '../support/network/chaos-proxy.ts'
import { freePort } from '../support/network/free-port.ts'
import { Deployment, WAIT_MS } from './deployment.ts'
import { words } from './model.ts'
import { Page, TRANSPORTS, type Transport } from './page.ts'
import { AGENTS, type Agent, SKIPPED } from './programs.ts'
import type { ChatMessage } from './view.ts'

if (SKIPPED !== undefined) console.warn(`The agents are skipped: ${SKIPPED}`)

const TIMEOUT_MS = 240_000

/** A prompt and the agent's reply, which is complete unless `count` is given. */
function turn(prompt: string, count?: number): ChatMessage[] {
  const [name, total] = prompt.split(' ').slice(-2) as [string, string]
  return [
    { role: 'user', text: prompt },
    { role: 'agent', text: words(name, count ?? Number(total)) },
  ]
}

/** Waits for the end of the last turn on each page, which must then show exactly these messages. */
async function expectFinished(pages: Page[], conversation: ChatMessage[]): Promise<void> {
  const lastWord = conversation.at(-1)?.text.split(' ').at(-1) as string
  for (const page of pages) {
    await page.untilText(lastWord)
    await page.untilIdle()
    expect(page.view.conversation).toEqual(conversation)
    expect(page.stopReason).toBe('end_turn')
  }
}

const paramsOf = (page: Page, method: string) =>
  page.received.filter((message) => message.method === method).map(({ params }) => params)

const resyncs = (page: Page) => paramsOf(page, '_resumable_bus/state_resync_required')

const replayMarkers = (page: Page) =>
  paramsOf(page, 'session/update').filter(({ update }) => update.sessionUpdate === 'replay_complete')

function scenarios(agent: Agent, transport: Transport): void {
  const { version } = agent
  const otherTransport = transport === 'http' ? 'websocket' : 'http'
  let deployment: Deployment

  beforeAll(async () => {
    deployment = await Deployment.start(agent)
  })

  afterAll(() => deployment.close(), TIMEOUT_MS)

  /** A page with a new session. */
  async function start(where = deployment, port = where.port): Promise<Page> {
    onTestFailed(() => console.error(`The agent's stderr:\n${where.stderr}`))
    const page = await Page.open(where, transport, { port })
    expect(page.version).toBe(version)
    await page.newSession()
    return page
  }

  /** Another device of the same user, on the other transport. */
  async function secondClient({ sessionId }: Page): Promise<Page> {
    const page = await Page.open(deployment, otherTransport)
    expect(page.version).toBe(version)
    await page.join(sessionId)
    return page
  }

  /** Starts a turn, and waits until the model holds it after `count` words. */
  async function startTurn(page: Page, name: string, count: number, total: number, where = deployment) {
    where.model.hold(name, count)
    await page.prompt(`say ${name} ${total}`)
    await page.untilText(`${name}${count}`)
  }

  const exists = (file: string) => existsSync(join(deployment.cwd, file))

  /** The conversation of a page whose history came from the agent's own files. */
  const restored = (page: Page) =>
    page.view.conversation.map(({ role, text }) => ({ role, text: text.replace(agent.preamble ?? '', '') }))

  /** A bridge and an agent for one test. */
  async function deploy(options: Partial<AcpBridgeOptions>): Promise<Deployment> {
    const own = await Deployment.start(agent, options)
    onTestFinished(() => own.close(), TIMEOUT_MS)
    return own
  }

  describe('with default options', () => {
    afterEach(() => {
      expect(deployment.processes).toEqual(['running'])
    })

    test('delivers every word once across disconnects', async () => {
      const proxy = await chaosProxy(deployment.port)
      const page = await start(deployment, proxy.port)
      await startTurn(page, 'flaky', 50, 300)
      for (let count = 50; count < 300; count += 50) {
        // One disconnect precedes the next 50 words, and one races with them.
        proxy.cut()
        deployment.model.hold('flaky', count + 50)
        await page.untilText(`flaky${count + 1}`)
        proxy.cut()
        await page.untilText(`flaky${count + 50}`)
      }
      await expectFinished([page], turn('say flaky 300'))
      expect(resyncs(page)).toEqual([])
      expect(deployment.forwarded(page.sessionId)).toEqual(['session/prompt'])
    })

    test('replays the history and the running turn after a reload', async () => {
      const before = await start()
      await before.runTurn('say early 5')
      await startTurn(before, 'live', 40, 200)

      const after = await before.reload()
      expect(after.version).toBe(version)
      expect(after.view.conversation).toEqual([...turn('say early 5'), ...turn('say live 200', 40)])
      expect(after.state).toBe('running')
      expect(replayMarkers(after)).toHaveLength(version === 2 ? 1 : 0)

      // This reload races with the words.
      deployment.model.hold('live', 199)
      const last = await after.reload()
      deployment.model.release('live')
      await expectFinished([last], [...turn('say early 5'), ...turn('say live 200')])
      expect(deployment.forwarded(last.sessionId)).toEqual(['session/prompt', 'session/prompt'])
    })

    test('repeats a pending permission request after a reload', async () => {
      const before = await start()
      await before.prompt('touch say allowed 20')
      const request = await before.untilPermission()

      const after = await before.reload()
      expect((await after.untilPermission()).params).toEqual(request.params)
      expect(after.state).toBe(version === 2 ? 'requires_action' : 'running')
      expect(exists('allowed.txt')).toBe(false)
      await after.allow()
      await expectFinished([after], turn('touch say allowed 20'))
      expect(exists('allowed.txt')).toBe(true)
      expect(after.view.toolCalls).toEqual(['completed'])
      expect(paramsOf(after, 'session/request_permission')).toHaveLength(1)

      const last = await after.reload()
      await last.roundTrip()
      expect(last.view.conversation).toEqual(turn('touch say allowed 20'))
      expect(last.view.toolCalls).toEqual(['completed'])
      expect(last.permissions.size).toBe(0)
    })

    test('ends a turn that is stopped during an outage, without a response to its permission request', async () => {
      const proxy = await chaosProxy(deployment.port)
      const page = await start(deployment, proxy.port)
      await page.runTurn('say before 3')
      const witness = await secondClient(page)
      await page.prompt('touch say stopped 3')
      await witness.until(() => witness.state !== 'idle', 'the turn')
      proxy.target = await freePort()
      proxy.cut()
      await witness.untilPermission()
      const canceled = page.cancel()
      proxy.target = deployment.port
      await canceled
      for (const client of [page, witness]) {
        await client.untilIdle()
        await client.until(() => client.permissions.size === 0, 'the dialog to close')
      }
      await page.runTurn('say next 3')
      await page.untilText('next3')
      expect([exists('stopped.txt'), (await page.reload()).permissions.size]).toEqual([false, 0])
    })

    test('lets a second client join mid-turn, prompt, and grant the permission of the first', async () => {
      const one = await start()
      await startTurn(one, 'first', 10, 20)
      const two = await secondClient(one)
      expect(two.view.conversation).toEqual(turn('say first 20', 10))
      deployment.model.release('first')
      await expectFinished([one, two], turn('say first 20'))

      await two.prompt('say second 20')
      const earlier = [...turn('say first 20'), ...turn('say second 20')]
      await expectFinished([one, two], earlier)

      await one.prompt('touch say third 20')
      await one.untilPermission()
      await two.allow()
      await expectFinished([one, two], [...earlier, ...turn('touch say third 20')])
      expect(exists('third.txt')).toBe(true)
      expect(one.permissions.size).toBe(0)
      expect([one.view.toolCalls, two.view.toolCalls]).toEqual([['completed'], ['completed']])
      expect([replayMarkers(one), paramsOf(one, '_resumable_bus/history')]).toEqual([[], []])

      // Claude sends the title after the turn, so the two pages can differ for a moment.
      const reloaded = await two.reload()
      await vi.waitFor(() => expect(reloaded.view.details).toEqual(one.view.details), 10_000)
      expect(reloaded.view.conversation).toEqual(one.view.conversation)
    })

    test(`${version === 2 ? 'forwards' : 'queues'} a prompt during work`, async () => {
      const one = await start()
      await startTurn(one, 'busy', 10, 20)
      const two = await secondClient(one)
      await two.prompt('say next 20')
      await two.roundTrip()
      expect(deployment.forwarded(one.sessionId)).toHaveLength(version === 2 ? 2 : 1)

      if (!agent.interrupts) deployment.model.release('busy')
      const conversation = [...turn('say busy 20', agent.interrupts ? 10 : 20), ...turn('say next 20')]
      await expectFinished(version === 2 ? [one, two] : [one], conversation)
      // On version 1 the sender displays its own prompt at once, in the middle of the first reply.
      await two.untilIdle()
      expect([two.view.text('user'), two.view.text('agent')]).toEqual([
        one.view.text('user'),
        one.view.text('agent'),
      ])
      expect((await two.reload()).view.conversation).toEqual(conversation)
    })

    test('cancels a turn that began before a reload', async () => {
      const before = await start()
      await startTurn(before, 'endless', 10, 20)
      const after = await before.reload()
      await after.cancel()
      await after.untilIdle()
      expect(after.stopReason).toBe('cancelled')
      await after.prompt('say again 5')
      await expectFinished([after], [...turn('say endless 20', 10), ...turn('say again 5')])
    })

    test('gets the history from the agent for a page that reloads after a restart', async () => {
      const before = await start()
      await before.runTurn('say old 20')
      before.unload()
      await deployment.restart()

      const after = await before.reload()
      expect(restored(after)).toEqual(turn('say old 20'))
      expect(replayMarkers(after)).toHaveLength(version === 2 ? 1 : 0)
      await after.runTurn('say new 20')
      for (const page of [after, await secondClient(after)]) {
        expect(restored(page)).toEqual([...turn('say old 20'), ...turn('say new 20')])
      }
      const open = version === 2 ? 'session/resume' : 'session/load'
      expect(deployment.forwarded(after.sessionId)).toEqual([open, 'session/prompt'])
    })

    test('reopens the session of a page that stays open during a restart', async () => {
      const page = await start()
      await page.runTurn('say old 20')
      await deployment.restart()

      await page.until(() => resyncs(page).length > 0, 'a resync')
      await page.join(page.sessionId)
      expect(restored(page)).toEqual(turn('say old 20'))
      await page.runTurn('say new 20')
      for (const each of [page, await secondClient(page)]) {
        expect(restored(each)).toEqual([...turn('say old 20'), ...turn('say new 20')])
      }
      expect(resyncs(page)).toMatchObject([{ sessionId: page.sessionId, reason: 'session_reopened' }])
    })
  })

  test.for(['leaves', 'disconnects', 'keeps another session'])(
    'moves a session to an editor and back if the page %s',
    async (how) => {
      const own = await deploy({})
      const page = await start(own)
      const { sessionId } = page
      await page.runTurn('say first 3')
      const other = how === 'keeps another session' ? await start(own) : undefined
      if (how === 'disconnects') page.unload()
      else await page.close()

      const editor = await Page.open(own, otherTransport, { isEditor: true })
      if (other && agent.holdsSessions) {
        await expect(editor.join(sessionId)).rejects.toThrow('session_in_use')
        await other.close()
      }
      await editor.join(sessionId)
      await editor.runTurn('say second 3')
      await editor.close()

      const back = await Page.open(own, transport)
      await back.join(sessionId)
      await back.runTurn('say third 3')
      const prompts = ['say first 3', 'say second 3', 'say third 3']
      expect(prompts.filter((prompt) => own.model.lastRequest.includes(prompt))).toEqual(prompts)
      back.unload()
      await own.restart()
      expect(restored(await back.reload())).toEqual(prompts.flatMap((prompt) => turn(prompt)))
    },
  )

  // Qwen asks for queued input after a tool call, and gives up after 2 s.
  test('gets the refusal of an extension during the first turn after a reload', async () => {
    const own = await deploy({})
    const before = await start(own)
    await before.runTurn('say early 5')
    const after = await before.reload()
    await after.prompt('touch say late 5')
    await after.allow()
    await expectFinished([after], [...turn('say early 5'), ...turn('touch say late 5')])
    await after.roundTrip()
    const requests = after.received.filter(({ method, id }) => method !== undefined && id !== undefined)
    expect(requests.filter(({ id }) => !own.hasResponseTo(id))).toEqual([])
    if (agent.name === 'qwen')
      expect(requests.map(({ method }) => method)).toContain('craft/drainMidTurnQueue')
  })

  test('moves a session away and back while another waits for a permission', async () => {
    const own = await deploy({})
    const [page, asking] = [await start(own), await start(own)]
    await page.runTurn('say first 3')
    await asking.prompt('touch say waiting 3')
    await asking.untilPermission()
    for (const locked of [page, asking]) locked.unload()

    const editor = await Page.open(own, otherTransport, { isEditor: true })
    await editor.join(page.sessionId)
    await editor.runTurn('say second 3')
    await editor.close()

    const back = await page.reload()
    await back.runTurn('say third 3')
    const prompts = ['say first 3', 'say second 3', 'say third 3']
    expect(prompts.filter((prompt) => own.model.lastRequest.includes(prompt))).toEqual(prompts)
    expect(restored(back)).toEqual(prompts.flatMap((prompt) => turn(prompt)))
    const releasesSession = agent.name === 'claude' || agent.name === 'qwen'
    expect(own.processes[0]).toBe(releasesSession ? 'running' : 'exited')
    if (!releasesSession) return
    const unlocked = await asking.reload()
    await unlocked.allow()
    await expectFinished([unlocked], turn('touch say waiting 3'))
  })

  test('leaves no process of an abandoned session', async () => {
    const own = await deploy({ agentGraceMs: 500 })
    const staying = await start(own)
    await staying.runTurn('say staying 3')
    const count = own.processCount
    const page = await start(own)
    await page.runTurn('say abandoned 3')
    await page.close()
    const polling = { timeout: WAIT_MS, interval: 250 }
    await expect.poll(() => own.processCount, polling).toBeLessThanOrEqual(count)

    const back = await Page.open(own, transport)
    await back.join(page.sessionId)
    expect(restored(back)).toEqual(turn('say abandoned 3'))
    await Promise.all([staying.close(), back.close()])
    await expect.poll(() => own.processCount, polling).toBe(0)
  })

  test('returns an anonymous page to its agent after a reload mid-turn', async () => {
    const diagnostics: AcpDiagnostic[] = []
    const anonymous = await deploy({ authorize: () => true, onDiagnostic: (each) => diagnostics.push(each) })
    const before = await start(anonymous)
    await startTurn(before, 'guest', 10, 20, anonymous)
    const after = await before.reload()
    expect(after.view.conversation).toEqual(turn('say guest 20', 10))
    anonymous.model.release('guest')
    await expectFinished([after], turn('say guest 20'))
    expect(anonymous.processes).toEqual(['running'])
    // The reload was no orderly close.
    expect(diagnostics).not.toContainEqual(expect.objectContaining({ reason: 'deleted' }))
  })

  test('gets the history that the transcript has dropped from the agent, once it is idle', async () => {
    const small = await deploy({ limits: { maxTranscriptBytes: 2000 } })
    const before = await start(small)
    await before.runTurn('say long 400')
    await startTurn(before, 'more', 10, 20, small)

    const after = await before.reload()
    small.model.release('more')
    await after.until(() => resyncs(after).length >= 2, 'two resyncs')
    await after.join(after.sessionId)
    expect(restored(after)).toEqual([...turn('say long 400'), ...turn('say more 20')])
    expect(resyncs(after).map(({ reason }) => reason)).toEqual(['transcript_truncated', 'history_available'])
    expect(small.processes).toEqual(['running'])
  })
}

for (const agent of AGENTS) {
  for (const transport of TRANSPORTS) {
    describe.skipIf(SKIPPED !== undefined)(
      `${agent.name} on version ${agent.version} over ${transport}`,
      { timeout: TIMEOUT_MS },
      () => scenarios(agent, transport),
    )
  }
}
