/** The guide's relay, between a real stdio client and a bridge. */

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import type { AcpBridgeOptions } from '../../src/integrations/acp/index.ts'
import { toNodeHandler } from '../../src/server/node/index.ts'
import { copyPrograms, link, usePackedProject } from '../package/support/project.ts'
import type { MockAgent } from '../support/acp/agent.ts'
import { scene } from '../support/acp/bridge.ts'
import { until } from '../support/until.ts'
import { describeHost, userEnvironment } from './support.ts'

const ACPX = join(import.meta.dirname, 'node_modules/.bin/acpx')
const WORDS = Array.from({ length: 3300 }, (_, index) => `word${index}`)
const BEFORE_OUTAGE = 100
const GAP = '[Some messages may be missing here.'

describeHost('acpx through the relay', () => {
  const project = usePackedProject()
  beforeAll(async () => {
    await link(project(), '@agentclientprotocol/sdk')
    await copyPrograms(project(), 'examples/recipes/acp')
  })

  /** Runs one prompt, whose reply the agent finishes while the relay is offline. */
  async function promptAcrossOutage(options: Partial<AcpBridgeOptions>, { expires = false } = {}) {
    const { bridge, agents } = scene({
      authorize: ({ headers }) => headers.get('authorization') === 'Bearer token' && 'ada',
      ...options,
    })
    let isOffline = false
    const server = createServer(toNodeHandler(bridge.handleRequest))
    server.on('connection', (socket) => isOffline && socket.destroy())
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const relay = `node relay.mjs http://127.0.0.1:${(server.address() as AddressInfo).port}/acp`
    const { directory } = project()
    const acpx = spawn(process.execPath, [ACPX, '--agent', relay, 'exec', 'Say hello'], {
      cwd: directory,
      env: { PATH: userEnvironment().PATH, HOME: directory, ACP_TOKEN: 'token' },
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    onTestFinished(() => {
      acpx.kill()
      server.close().closeAllConnections()
    })
    const closed = once(acpx, 'close')
    let output = ''
    acpx.stdout.on('data', (text) => {
      output += text
    })
    const words = () => output.match(/word\d+/g) ?? []

    await until(() => agents.length > 0, 'the relay to connect', 60_000)
    const agent = agents[0] as MockAgent
    const prompt = await agent.receives('session/prompt')
    for (const word of WORDS.slice(0, BEFORE_OUTAGE)) agent.chunk('s1', `${word}\n`)
    await until(() => words().length === BEFORE_OUTAGE)
    isOffline = true
    server.closeAllConnections()
    await until(() => bridge.stats().streams === 0)
    for (const word of WORDS.slice(BEFORE_OUTAGE)) agent.chunk('s1', `${word}\n`)
    agent.respond(prompt, { stopReason: 'end_turn' })
    await until(() => bridge.stats()[expires ? 'connections' : 'pending'] === 0)
    isOffline = false
    const [code] = await closed
    await until(() => bridge.stats().connections === 0, 'the relay to close its connection')
    return { code, output, words: words() }
  }

  test('fails with an error that names ACP_TOKEN if the token is wrong', async () => {
    const server = createServer(toNodeHandler(scene({ authorize: () => false }).bridge.handleRequest))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => server.close().closeAllConnections())
    const relay = `node relay.mjs http://127.0.0.1:${(server.address() as AddressInfo).port}/acp`
    const { directory } = project()
    const { code, stdout, stderr } = await promisify(execFile)(
      process.execPath,
      [ACPX, '--agent', relay, 'exec', 'Say hello'],
      {
        cwd: directory,
        env: { PATH: userEnvironment().PATH, HOME: directory, ACP_TOKEN: 'wrong' },
        timeout: 60_000,
      },
    ).catch((error) => error)
    expect(stdout + stderr).toContain('Check ACP_TOKEN')
    expect(code).toBeGreaterThan(0)
  })

  test('gets every word once across an outage', async () => {
    const { code, output, words } = await promptAcrossOutage({})
    expect(words).toEqual(WORDS)
    expect(output).not.toContain(GAP)
    expect(code).toBe(0)
  })

  test('shows a notice in place of the words that the bridge no longer has', async () => {
    const { output } = await promptAcrossOutage({ ringSize: 500 })
    const [before, after, ...rest] = output.split(GAP).map((part) => part.match(/word\d+/g))
    expect(before).toEqual(WORDS.slice(0, BEFORE_OUTAGE))
    expect(after?.at(-1)).toBe(WORDS.at(-1))
    expect(rest).toEqual([])
  })

  test('shows a notice and fails if the session has not survived the outage', async () => {
    const grace = { sessionGraceMs: 3000, connectionGraceMs: 3000 }
    const { code, output } = await promptAcrossOutage(grace, { expires: true })
    expect(output).toContain('[The agent no longer has this conversation.')
    expect(code).not.toBe(0)
  })
})
